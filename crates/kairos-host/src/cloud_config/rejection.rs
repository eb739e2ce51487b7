//! Rejects a cloud config that no boot of an installed node would apply in full. Pure.

use super::{BOOT_STAGES, Mistake, MistakeKind, boot_order, line_of, parse_strictly, tree};

const CONFIGURE_K3S: &str = "Write the settings to a file such as \
    /etc/rancher/k3s/config.yaml.d/90-NAME.yaml with write_files.";
const CONFIGURE_K0S: &str = "Change /etc/k0s/k0s.yaml, or add a systemd drop-in, with write_files.";
/// The keys at the top level with which yip does something.
const BOOT_KEYS: &str =
    "stages write_files runcmd users ssh_authorized_keys hostname growpart milpa_files";
/// Keys that act only at the installation or the first boot, and what works instead.
const FIRST_BOOT_KEYS: [(&str, &str); 6] = [
    ("k3s", CONFIGURE_K3S),
    ("k3s-agent", CONFIGURE_K3S),
    ("k0s", CONFIGURE_K0S),
    ("k0s-worker", CONFIGURE_K0S),
    (
        "bundles",
        "Use a system extension, or add the files to the image.",
    ),
    (
        "install",
        "Remove the key. Set persistent paths in the stage rootfs.",
    ),
];

/// What is wrong with a cloud config, and what to do. It never quotes the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// Completes "The cloud config …".
    pub cause: String,
    /// One or more sentences.
    pub next_step: String,
}

impl Rejection {
    /// Returns a rejection with these texts.
    pub fn new(cause: &str, next_step: &str) -> Self {
        Self {
            cause: cause.to_owned(),
            next_step: next_step.to_owned(),
        }
    }
}

impl From<Mistake> for Rejection {
    fn from(mistake: Mistake) -> Self {
        let next_step = match mistake.kind {
            MistakeKind::RejectedValue => {
                "Correct the value. Permissions are 0644 in stages, and \"0644\" in write_files."
            }
            MistakeKind::UnknownKey => {
                "Correct the key's spelling or indentation, or remove the key. At the top level, a \
                 boot reads stages, write_files, runcmd, users, ssh_authorized_keys and hostname."
            }
            MistakeKind::InvisibleCharacter(_) => "Replace it with a plain space, or remove it.",
            MistakeKind::Syntax
            | MistakeKind::ControlCharacter
            | MistakeKind::RepeatedKey
            | MistakeKind::SecondDocument
            | MistakeKind::WrongType { .. }
            | MistakeKind::Limit => "Correct the cloud config.",
        };
        Self::new(&mistake.to_string(), next_step)
    }
}

/// Checks what does not depend on a node's version of Kairos.
///
/// # Errors
///
/// Fails for a [`Mistake`], a file without effect, a key that acts only once, and a stage outside
/// [`BOOT_STAGES`]. Some of those run in each boot, such as `kairos-agent.bootstrap` of the
/// provider, but a node can tell neither when they have ended nor whether they have worked.
pub fn check_for_boot(text: &str) -> Result<(), Rejection> {
    let config = parse_strictly(text)?;
    // A failed template or download must not remove the configuration of all nodes.
    if config.as_object().is_none_or(serde_json::Map::is_empty) {
        let next_step = "To remove the file from the nodes, set spec.cloudConfig to \"\".";
        return Err(Rejection::new("is empty", next_step));
    }
    for (key, instead) in FIRST_BOOT_KEYS {
        if config.get(key).is_some() {
            let cause = format!("has the key {key}, which has no effect on an installed node");
            return Err(Rejection::new(&cause, instead));
        }
    }
    if BOOT_KEYS.split(' ').all(|key| config.get(key).is_none()) {
        let next_step = "Use the cloud config itself, and not a manifest that contains it. Its top \
            level has keys such as stages, write_files, runcmd or users.";
        return Err(Rejection::new("has no key that a boot reads", next_step));
    }
    // Each user gets all of these keys, so a small file could exhaust the memory of a node.
    let count = |key: &str| config[key].as_array().map_or(0, Vec::len);
    if count("users") * count("ssh_authorized_keys") > tree::MAX_VALUES {
        let cause = format!("gives its users more than {} SSH keys", tree::MAX_VALUES);
        return Err(Rejection::new(&cause, "List each key under its own user."));
    }
    let mut stages = config["stages"].as_object().into_iter().flatten();
    if let Some((stage, _)) = stages.find(|(stage, _)| boot_order(stage).is_none()) {
        let line = line_of(text, &["stages".to_owned(), stage.clone()]);
        let stages = BOOT_STAGES.join(", ");
        return Err(Rejection::new(
            &format!("has a stage in line {line} whose result a node cannot check"),
            &format!("Use one of {stages}, optionally with .before or .after."),
        ));
    }
    Ok(())
}
