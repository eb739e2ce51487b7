//! Which commands reboot a node, and which nodes `run --reboot` leaves out. Pure.

use api_types::next_boot::NextBoot;
use k8s_openapi::api::core::v1::Node;

use crate::state::inventory::other_boot_state;

/// Returns `true` if a command obviously reboots its node. This catches common commands such as
/// `systemctl reboot`, but not every script.
pub(super) fn is_reboot(command: &[&str]) -> bool {
    let Some((path, args)) = command.split_first() else {
        return false;
    };
    match (path.rsplit('/').next().unwrap_or(path), args) {
        ("reboot", _) => true,
        ("systemctl", _) => matches!(
            args.iter().find(|arg| !arg.starts_with('-')),
            Some(&("reboot" | "soft-reboot" | "kexec"))
        ),
        ("shutdown", _) => args.contains(&"-r") || args.contains(&"--reboot"),
        ("sudo", inner) | ("chroot", [_, inner @ ..]) => is_reboot(inner),
        ("sh" | "bash", ["-c", script, ..]) => {
            let spaced = script.replace([';', '\n'], " ; ").replace("&&", " && ");
            let words = shlex::split(&spaced).unwrap_or_default();
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            words
                .split(|word| [";", "&&", "||"].contains(word))
                .any(is_reboot)
        }
        _ => false,
    }
}

/// Returns why a reboot may start a system that is broken or unverified, as a clause about the
/// node.
pub(super) fn risk(node: &Node) -> Option<String> {
    if let Some(next_boot) = NextBoot::from_node(node) {
        return Some(next_boot.to_string());
    }
    let state = other_boot_state(node).filter(|state| ["passive", "recovery"].contains(state))?;
    Some(format!(
        "runs its {state} system, and may boot an image that has failed. Upgrade it to a working \
         image first"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_reboots_but_not_mentions() {
        for (script, expected) in [
            ("reboot", true),
            ("sudo /sbin/reboot -f", true),
            ("systemctl --force reboot", true),
            ("chroot /host shutdown -r now", true),
            ("sync; reboot", true),
            ("touch /oem/a && systemctl reboot", true),
            ("sync&&reboot", true),
            ("sync\nreboot", true),
            ("systemctl kexec", true),
            ("last reboot", false),
            ("systemctl status reboot", false),
            ("shutdown -c", false),
            ("echo 'done; reboot'", false),
            ("journalctl | grep -E 'panic|reboot'", false),
        ] {
            assert_eq!(is_reboot(&["sh", "-c", script]), expected, "{script}");
        }
    }
}
