//! Protects the live system of an ISO that has a cloud config. By default, that system accepts the
//! password `kairos` over SSH, and runs a web installer without a login. Through either, anyone on
//! the network could read the cloud config. The console still logs in by itself.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use kairos_host::cloud_config::parse;
use serde_json::{Value, json};

use super::cloud_config::{is_admin, items, steps, users};
use crate::plan::{Plan, paths};
use crate::worker::fs::{Layout, read_text, set_mode, write};

/// It runs after Kairos' own files, which set the password, and before those that an image usually
/// adds, whose names start with 90 or more.
const FILE: &str = "system/oem/89_live_system.yaml";
/// The installer copies the live system with this file, so each step needs this condition.
const IS_LIVE: &str = "[ -e /run/cos/live_mode ] || [ -e /run/cos/uki_install_mode ]";
/// Uses the setting of kairos-agent, which holds for any init system. An image that has its own
/// settings for the web installer keeps them.
const STOP_WEB_INSTALLER: &str = "mkdir -p /etc/kairos; grep -qs '^webui:' /etc/kairos/agent.yaml \
    || printf '\\nwebui:\\n  disable: true\\n' >> /etc/kairos/agent.yaml";
/// The only user who can log in to the live system over SSH.
const USER: &str = "kairos";

/// Writes [`paths::LIVE_OVERLAY`], if the build needs it.
pub(crate) fn write_overlay(layout: &Layout, plan: &Plan) -> Result<()> {
    let Some(overlay) = plan.live_overlay() else {
        return Ok(());
    };
    let config = parse(&read_text(
        &layout.path(paths::CLOUD_CONFIG),
        "the cloud config",
    )?)?;
    let text = json!({"name": "Protect the live system", "stages": {
        "initramfs": [{
            "name": "Lock the password, and stop the web installer", "if": IS_LIVE,
            "users": {USER: {"passwd": "!"}}, "commands": [STOP_WEB_INSTALLER],
        }],
        // Keys such as `github:NAME` need the network.
        "network": [{
            "name": "Authorize the SSH keys of the administrators", "if": IS_LIVE,
            "authorized_keys": {USER: admin_keys(&config)},
        }],
    }});
    let text = format!("{text:#}\n");
    // JSON is YAML, except for some control characters. Kairos would skip the whole directory.
    parse(&text)
        .ok()
        .context("an SSH key of the cloud config has a control character. Remove it")?;
    let overlay = layout.path(overlay);
    let file = overlay.join(FILE);
    write(&file, text)?;
    // AuroraBoot gives the directories of the system the modes of those in the overlay.
    for directory in file.ancestors().skip(1) {
        if directory.starts_with(&overlay) {
            set_mode(directory, 0o755)?;
        }
    }
    set_mode(&file, 0o600)
}

/// Returns the keys that give root access to the installed system, as they will to the live system.
fn admin_keys(config: &Value) -> BTreeSet<&str> {
    let admins: BTreeSet<&str> = users(config)
        .filter(|(_, user)| is_admin(user))
        .map(|(name, _)| name)
        .chain([USER, "root"])
        .collect();
    let in_steps = steps(config)
        .filter_map(|step| step["authorized_keys"].as_object())
        .flatten()
        .map(|(name, keys)| (name.as_str(), keys));
    users(config)
        .map(|(name, user)| (name, &user["ssh_authorized_keys"]))
        .chain(in_steps)
        .filter(|(name, _)| admins.contains(name))
        .map(|(_, keys)| keys)
        // Kairos gives these keys to every user.
        .chain([&config["ssh_authorized_keys"]])
        .flat_map(items)
        .filter_map(Value::as_str)
        .collect()
}
