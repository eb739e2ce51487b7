//! Finds mistakes in a cloud config that would otherwise show only when a machine boots. No message
//! quotes the cloud config, because it comes from a Secret. Pure.

use anyhow::{Result, bail, ensure};
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_saphyr::Error;

const HEADERS: [&str; 3] = ["#cloud-config", "#kairos-config", "#node-config"];
/// Kairos looks for the header in this many lines.
const HEADER_LINES: usize = 9;

/// Returns warnings about the cloud config, or an error if Kairos cannot read it. `is_signed` says
/// whether it is for a system with Trusted Boot.
pub(super) fn check(text: &str, is_signed: bool) -> Result<Vec<&'static str>> {
    ensure!(
        !text.trim().is_empty(),
        "the cloud config is empty. Write one into its Secret, or remove cloudConfigRef"
    );
    let mut warnings = Vec::new();
    let has_header = text
        .lines()
        .take(HEADER_LINES)
        .any(|line| HEADERS.contains(&line.trim_end()));
    if !has_header {
        warnings.push(
            "The cloud config does not begin with the line \"#cloud-config\", so Kairos ignores \
             its users and settings. Add that line.",
        );
    }
    if text.contains("[[[") {
        warnings.push(
            "The cloud config contains \"[[[\", which AuroraBoot reads as the beginning of a \
             template.",
        );
        // A template has to be valid YAML only after it is rendered, so skip the other checks.
        return Ok(warnings);
    }
    check_syntax(text)?;
    // Valid YAML may not be representable as JSON, so errors other than a duplicate key are
    // ignored.
    let config = serde_saphyr::from_str::<Value>(text);
    if let Err(error) = &config
        && let Error::DuplicateMappingKey { location, .. } = error.without_snippet()
    {
        bail!(
            "the cloud config repeats a key in line {}, so Kairos would ignore it. Merge the two \
             in its Secret",
            location.line()
        );
    }
    let config = config.unwrap_or_default();
    let install = &config["install"];
    let needs_admin = install["auto"] == true && install["nousers"] != true;
    // With `config_url`, the users may be defined in the remote config.
    if needs_admin && config["config_url"].is_null() && !has_admin(&config) {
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
    Ok(warnings)
}

/// Fails on syntax errors only. Other errors come from limits of our deserializer that Kairos does
/// not have.
fn check_syntax(text: &str) -> Result<()> {
    let error = serde_saphyr::from_multiple::<IgnoredAny>(text).err();
    match error.as_ref().map(Error::without_snippet) {
        Some(Error::ExternalMessage { location, .. } | Error::UnknownAnchor { location }) => bail!(
            "the cloud config is not valid YAML in line {}. Correct it in its Secret",
            location.line()
        ),
        _ => Ok(()),
    }
}

/// Returns `true` if `users`, or a step of a stage, has a user in the group `admin`.
fn has_admin(config: &Value) -> bool {
    let in_stages = items(&config["stages"])
        .flat_map(items)
        .flat_map(|step| items(&step["users"]));
    items(&config["users"]).chain(in_stages).any(|user| {
        let groups = &user["groups"];
        items(groups)
            .chain([groups, &user["primary_group"]])
            .any(|group| group == "admin")
    })
}

/// Returns the items of a list, or the values of a map.
fn items(value: &Value) -> impl Iterator<Item = &Value> {
    let map_values = value.as_object().into_iter().flat_map(|map| map.values());
    value.as_array().into_iter().flatten().chain(map_values)
}
