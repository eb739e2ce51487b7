//! The flags that all controllers have. Each is also an environment variable.

use crate::logging::LogFormat;
use clap::{ArgAction, Args};
use std::net::SocketAddr;
use std::path::PathBuf;

/// Flags of the shared runtime; flatten them into the controller's own arguments.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Runtime")]
pub struct RuntimeArgs {
    /// Format of the log lines: text for terminals, json for log collectors. Logs go to stderr.
    #[arg(long, env = "LOG_FORMAT", value_enum, default_value_t = LogFormat::Text)]
    pub log_format: LogFormat,

    /// Log level: error, warn, info, debug or trace, also per module ("info,kube=debug").
    #[arg(long, env = "LOG_LEVEL", default_value = "info")]
    pub log_level: String,

    /// Address of the admin server (/livez, /readyz, /metrics). It has no authentication.
    #[arg(long, env = "ADMIN_ADDRESS", default_value = "0.0.0.0:8080")]
    pub admin_address: SocketAddr,

    /// Kubeconfig file to use. If not set: the files in the environment variable KUBECONFIG,
    /// ~/.kube/config, or the service account of the Pod.
    #[arg(long)]
    pub kubeconfig: Option<PathBuf>,

    /// Namespace of the Lease and of this controller.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub lease_namespace: String,

    /// Whether to elect a leader among the replicas. Set it to false only for development: such a
    /// process works even while another replica or operator does.
    #[arg(long, env = "LEADER_ELECT", default_value_t = true, action = ArgAction::Set)]
    pub leader_elect: bool,

    /// Lease of another operator that works on the same objects, as NAMESPACE/NAME, or as NAME in
    /// this controller's namespace. Repeat the flag or separate several by commas. While such a
    /// Lease is held, this controller does not lead. "none" ignores all other operators.
    #[arg(long, env = "YIELD_TO_LEASE", value_delimiter = ',')]
    pub yield_to_lease: Vec<String>,

    /// Identity of this process in the Lease, which no other process may have. A process that
    /// restarts with the same identity does not wait for its old Lease to expire. If not set: the
    /// host name and a random suffix.
    #[arg(long, env = "POD_NAME", default_value_t = default_identity(), hide_default_value = true)]
    pub identity: String,

    /// Time without a renewal after which another replica may take the Lease. Long, because the API
    /// server of a small machine can be silent for a minute while the machine unpacks an image.
    #[arg(
        long,
        env = "LEASE_DURATION_SECONDS",
        default_value_t = 120,
        value_parser = clap::value_parser!(u64).range(2..=600)
    )]
    pub lease_duration_seconds: u64,

    /// Time that running work may take after SIGTERM. Keep it below the Pod's
    /// terminationGracePeriodSeconds (30).
    #[arg(
        long,
        env = "SHUTDOWN_GRACE_SECONDS",
        default_value_t = 25,
        value_parser = clap::value_parser!(u64).range(0..=600)
    )]
    pub shutdown_grace_seconds: u64,
}

fn default_identity() -> String {
    let system = rustix::system::uname();
    let host = system.nodename().to_string_lossy();
    format!("{host}-{:08x}", fastrand::u32(..))
}

impl RuntimeArgs {
    /// Returns namespace and name of the Leases that must be free before this process leads.
    /// `namespace` is that of this controller.
    pub(crate) fn yields_to<'a>(&'a self, namespace: &'a str) -> Vec<(&'a str, &'a str)> {
        self.yield_to_lease
            .iter()
            .map(|lease| lease.trim())
            .filter(|lease| !["", "none"].contains(lease))
            .map(|lease| lease.split_once('/').unwrap_or((namespace, lease)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    #[command(mut_arg("yield_to_lease", |flag| flag.default_values(["other/lease", "lease"])))]
    struct Command {
        #[command(flatten)]
        runtime: RuntimeArgs,
    }

    #[test]
    fn every_flag_has_environment_variable() {
        use clap::CommandFactory as _;
        let command = Command::command();
        // `KUBECONFIG` may name several files, so the client reads it, not this flag.
        let flags = command
            .get_arguments()
            .filter(|flag| flag.get_id() != "kubeconfig");
        for flag in flags {
            assert!(flag.get_env().is_some(), "{}", flag.get_id());
        }
    }

    #[test]
    fn yield_to_lease_replaces_defaults() {
        let assert_yields = |flags: &[&str], leases: &[(&str, &str)]| {
            let command = Command::parse_from([&["controller"], flags].concat());
            assert_eq!(command.runtime.yields_to("own"), leases);
        };
        assert_yields(&[], &[("other", "lease"), ("own", "lease")]);
        assert_yields(&["--yield-to-lease=a/b, c"], &[("a", "b"), ("own", "c")]);
        assert_yields(&["--yield-to-lease=none"], &[]);
    }
}
