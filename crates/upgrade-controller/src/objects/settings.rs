//! The settings that all NodeOps share.

/// Flags for the NodeOps that the controller creates.
#[derive(Clone, Debug, clap::Args)]
pub struct BuildSettings {
    /// Image of the nodeop-controller, whose node agent upgrades the nodes. Each NodeOp names it,
    /// so updating the operator does not change a running upgrade. If not set: the
    /// nodeop-controller uses its current image for each Pod.
    #[arg(long, env = "AGENT_IMAGE")]
    pub agent_image: Option<String>,

    /// Seconds that the preflight of an upgrade may take on one node. The node pulls the image in
    /// this time, before it is cordoned, so allow more on slow networks.
    #[arg(long, env = "PREFLIGHT_DEADLINE_SECONDS", default_value_t = 1800)]
    #[arg(value_parser = clap::value_parser!(i32).range(1..=86_400))]
    pub preflight_deadline_seconds: i32,
}
