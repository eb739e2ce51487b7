//! Prepares the cloud config, and finds mistakes that would otherwise show only when a machine
//! boots. No message quotes the cloud config, because it comes from a Secret.

use anyhow::{Result, anyhow, ensure};
use kairos_host::cloud_config::{parse_strictly, with_header};
use serde_json::Value;

use crate::plan::tools::auroraboot::escape_template;
use crate::plan::{Plan, paths};
use crate::worker::fs::{Layout, read_text, set_mode, write};

/// The cloud config of a disk whose spec has none. The first boot needs a user in the group
/// `admin`. User data can give that user an SSH key or a password.
const DEFAULT: &str = "#cloud-config
stages:
  initramfs:
  - name: Create an administrator without a password
    users:
      kairos: {groups: [admin], lock_passwd: true}
";

/// Writes the cloud config for the later steps, if they need one. Returns warnings about it.
pub(crate) fn prepare(layout: &Layout, plan: &Plan) -> Result<Vec<&'static str>> {
    let text = if plan.files.cloud_config_ref.is_some() {
        let directory = layout.path(paths::CLOUD_CONFIG_SECRET);
        read_text(&directory.join("cloud-config.yaml"), "the cloud config")?
    } else if plan.builds_disk() {
        DEFAULT.to_owned()
    } else {
        return Ok(Vec::new());
    };
    ensure!(
        !text.trim().is_empty(),
        "the cloud config is empty. Write one into its Secret, or remove cloudConfigRef"
    );
    let config = parse_strictly(&text)
        .map_err(|mistake| anyhow!("the cloud config {mistake}. Correct it in its Secret"))?;
    let text = with_header(&text);
    for (path, text) in [
        (paths::CLOUD_CONFIG, &*text),
        (paths::CLOUD_CONFIG_TEMPLATE, &escape_template(&text)),
    ] {
        write(&layout.path(path), text)?;
        set_mode(&layout.path(path), 0o644)?;
    }
    Ok(warnings(&config, plan.is_signed()))
}

/// `is_signed` says whether the cloud config is for a system with Trusted Boot.
fn warnings(config: &Value, is_signed: bool) -> Vec<&'static str> {
    let mut warnings = Vec::new();
    let has_admin = users(config).any(|(_, user)| is_admin(user));
    let install = &config["install"];
    let needs_admin = install["auto"] == true && install["nousers"] != true;
    // With `config_url`, the users may be defined in the remote config.
    if needs_admin && config["config_url"].is_null() && !has_admin {
        warnings.push(
            "The cloud config has install.auto but no user in the group admin, so the \
             installation fails unless the image has one. Add one, or set install.nousers.",
        );
    }
    if is_signed && install["selinux"]["enabled"] == true {
        warnings.push(
            "install.selinux of the cloud config has no effect in signed images, whose kernel \
             command line has selinux=0. Sign them with AuroraBoot instead.",
        );
    }
    warnings
}

/// Returns the steps of all stages.
pub(crate) fn steps(config: &Value) -> impl Iterator<Item = &Value> {
    items(&config["stages"]).flat_map(items)
}

/// Returns the users in `users` and in the steps, with their names.
pub(crate) fn users(config: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let in_steps = steps(config)
        .filter_map(|step| step["users"].as_object())
        .flatten()
        .map(|(name, user)| (name.as_str(), user));
    items(&config["users"])
        .map(|user| (user["name"].as_str().unwrap_or_default(), user))
        .chain(in_steps)
}

pub(crate) fn is_admin(user: &Value) -> bool {
    items(&user["groups"])
        .chain([&user["primary_group"]])
        .any(|group| group == "admin")
}

/// Returns the items of a list, or the values of a map.
pub(crate) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    let map_values = value.as_object().into_iter().flat_map(|map| map.values());
    value.as_array().into_iter().flatten().chain(map_values)
}
