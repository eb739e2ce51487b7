//! What a cloud config declares, in the steps that yip makes of it. Pure.
//!
//! The view is lenient: it leaves out what it does not understand, because only the node's own
//! kairos-agent knows the schema. Its types have no `Debug`, because they may contain passwords.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::{has_yip_header, parse};

/// The stages that run at each boot, in their order. Each also has `.before` and `.after`. A timer
/// runs `reconcile` five minutes after the boot, and then every hour.
pub const BOOT_STAGES: [&str; 6] = ["rootfs", "initramfs", "fs", "boot", "network", "reconcile"];

/// One entry of a stage.
#[derive(Clone, PartialEq, Eq)]
pub struct Step {
    /// Such as `boot` or `initramfs.after`.
    pub stage: String,
    /// The `name` of the step, which may be empty. yip's errors have this name.
    pub name: String,
    /// The name in yip's line `Processing stage step 'NAME'`.
    pub log_name: String,
    /// Whether the step has `if`, `node` or another condition.
    pub is_conditional: bool,
    /// Whether the step has `after`. The steps of later files do not wait for such a step.
    pub has_dependencies: bool,
    /// Its shell commands.
    pub commands: Vec<String>,
    /// Whether the step does nothing but write `files` and create directories. Anything else, such
    /// as a command, may change any file.
    pub only_writes_files: bool,
    /// Its downloads, files and systemd overrides, in the order in which yip writes them.
    pub files: Vec<File>,
    /// The settings of systemd-timesyncd, such as `NTP`.
    pub time_settings: BTreeMap<String, String>,
    /// The SSH keys that the step authorizes.
    pub ssh_keys: Vec<SshKey>,
}

/// A file that a step writes.
#[derive(Clone, PartialEq, Eq)]
pub struct File {
    /// An absolute path without `.` or repeated slashes.
    pub path: String,
    /// `None` unless the content is literal: a template, a download or compressed data is not.
    pub content: Option<Vec<u8>>,
}

/// An SSH key of a user.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SshKey {
    /// The name of the user.
    pub user: String,
    /// A line of `authorized_keys`, or where yip downloads such lines.
    pub key: String,
}

impl SshKey {
    /// Returns `true` for a URL, or a reference such as `github:NAME`.
    pub fn is_remote(&self) -> bool {
        self.key.contains(':') && !self.key.contains(' ')
    }
}

/// Returns the place of a stage in a boot, or `None` unless it is one of [`BOOT_STAGES`].
pub fn boot_order(stage: &str) -> Option<(usize, usize)> {
    BOOT_STAGES.iter().enumerate().find_map(|(index, name)| {
        let suffix = stage.strip_prefix(name)?;
        let part = [".before", "", ".after"]
            .iter()
            .position(|known| *known == suffix)?;
        Some((index, part))
    })
}

/// Returns the steps that a boot runs from the file at `path` with this text, in their order. Only
/// `after` can change the order within a stage. A file that cannot be parsed has none.
pub fn steps(path: &str, text: &str) -> Vec<Step> {
    let Ok(config) = parse(text) else {
        return Vec::new();
    };
    let mut stages: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
    let implicit = cloud_init_steps(&config);
    let mut root = scalar(&config["name"]);
    if has_yip_header(text) {
        root.clear();
        for (stage, step) in &implicit {
            stages.entry(stage).or_default().push(step);
        }
    }
    for (stage, steps) in entries(&config["stages"]) {
        stages.entry(stage).or_default().extend(items(steps));
    }
    let root = if root.is_empty() { path } else { &root };
    // go-yaml decodes such a value, and our parser does not.
    let has_binary = text.contains("!!binary");

    let mut stages: Vec<_> = stages.into_iter().collect();
    stages.retain(|(stage, _)| boot_order(stage).is_some());
    stages.sort_by_key(|(stage, _)| boot_order(stage));
    let mut all = Vec::new();
    for (stage, steps) in stages {
        let names: BTreeSet<String> = steps.iter().map(|step| scalar(&step["name"])).collect();
        for (index, step) in steps.iter().enumerate() {
            let name = scalar(&step["name"]);
            let log_name = if names.len() < steps.len() {
                format!("{root}.{name}.{index}")
            } else if name.is_empty() {
                format!("{root}.{index}")
            } else {
                format!("{root}.{name}")
            };
            all.push(Step {
                stage: stage.to_owned(),
                name,
                log_name,
                is_conditional: entries(step).any(|(key, _)| is_condition(key)),
                has_dependencies: !items(&step["after"]).is_empty(),
                commands: items(&step["commands"]).iter().map(scalar).collect(),
                only_writes_files: entries(step).all(|(key, value)| is_file_or_inert(key, value)),
                files: files(step, has_binary),
                time_settings: entries(&step["timesyncd"])
                    .map(|(key, value)| (key.to_owned(), scalar(value)))
                    .collect(),
                ssh_keys: ssh_keys(step),
            });
        }
    }
    all
}

/// Returns the steps into which yip turns the keys of cloud-init, each with its stage. They come
/// first in their stages, also if they are empty.
fn cloud_init_steps(config: &Value) -> Vec<(&'static str, Value)> {
    let shared = items(&config["ssh_authorized_keys"]);
    let mut users: Vec<(String, &[Value])> = items(&config["users"])
        .iter()
        .map(|user| (scalar(&user["name"]), items(&user["ssh_authorized_keys"])))
        .collect();
    if users.is_empty() {
        users.push(("root".to_owned(), &[]));
    }
    let keys = |needs_network: bool| -> BTreeMap<&String, Vec<String>> {
        let fits = |key: &String| {
            needs_network == (key.starts_with("github") || key.starts_with("gitlab"))
        };
        users
            .iter()
            .map(|(user, own)| (user, own.iter().chain(shared).map(scalar).filter(fits)))
            .map(|(user, keys)| (user, keys.collect()))
            .collect()
    };
    let files = [items(&config["write_files"]), items(&config["milpa_files"])].concat();
    let boot =
        json!({"files": files, "commands": config["runcmd"], "authorized_keys": keys(false)});
    let partitions = items(&config["growpart"]["devices"]).iter();
    [
        ("initramfs", json!({})),
        ("network", json!({"authorized_keys": keys(true)})),
        ("boot", boot),
    ]
    .into_iter()
    .chain(partitions.map(|_| ("boot", json!({}))))
    .collect()
}

fn is_condition(key: &str) -> bool {
    matches!(key, "if" | "node") || key.starts_with("if_") || key.starts_with("only_")
}

fn is_file_or_inert(key: &str, value: &Value) -> bool {
    let is_empty = |value: &Value| value.is_null() || *value == json!([]);
    matches!(key, "name" | "after" | "files" | "directories")
        || is_condition(key)
        || is_empty(value)
        // Each file with a header has such a map of SSH keys.
        || value.is_object() && entries(value).all(|(_, value)| *value == json!([]))
}

fn files(step: &Value, has_binary: bool) -> Vec<File> {
    let downloads = items(&step["downloads"])
        .iter()
        .map(|download| (scalar(&download["path"]), None));
    let files = items(&step["files"])
        .iter()
        .map(|file| (scalar(&file["path"]), literal_content(file)));
    let overrides = items(&step["systemctl"]["overrides"])
        .iter()
        .filter_map(systemd_override);
    downloads
        .chain(files)
        .chain(overrides)
        .filter(|(path, _)| !path.is_empty())
        .map(|(path, content)| File {
            // Each stage runs in the root directory.
            path: path
                .split('/')
                .filter(|part| !matches!(*part, "" | "."))
                .flat_map(|part| ["/", part])
                .collect(),
            content: if has_binary { None } else { content },
        })
        .collect()
}

fn literal_content(file: &Value) -> Option<Vec<u8>> {
    let text = match &file["content"] {
        Value::Null => "",
        // The parser has not kept the spelling of a number, such as 1.50.
        Value::String(text) if text.parse::<f64>().is_err() => text,
        _ => return None,
    };
    let content = match scalar(&file["encoding"]).as_str() {
        "b64" | "base64" => BASE64_STANDARD
            .decode(text.replace(['\r', '\n'], ""))
            .ok()?,
        encoding if encoding.starts_with("gz") => return None,
        _ => text.into(),
    };
    let is_template = content.windows(2).any(|pair| pair == b"{{");
    (!is_template).then_some(content)
}

/// Returns the path and the content of an entry of `systemctl.overrides`.
fn systemd_override(entry: &Value) -> Option<(String, Option<Vec<u8>>)> {
    let text = |key: &str| entry[key].as_str().filter(|text| !text.is_empty());
    let (service, name) = (text("service")?, text("name").unwrap_or("override-yip"));
    let service = service.strip_suffix(".service").unwrap_or(service);
    let name = name.strip_suffix(".conf").unwrap_or(name);
    let path = format!("/etc/systemd/system/{service}.service.d/{name}.conf");
    Some((path, Some(text("content")?.into())))
}

fn ssh_keys(step: &Value) -> Vec<SshKey> {
    entries(&step["users"])
        .map(|(name, user)| (name, &user["ssh_authorized_keys"]))
        .chain(entries(&step["authorized_keys"]))
        .flat_map(|(user, keys)| items(keys).iter().map(move |key| (user, key)))
        .filter_map(|(user, key)| Some((user, key.as_str()?)))
        .flat_map(|(user, keys)| keys.lines().map(move |line| (user, line.trim())))
        .filter(|(_, key)| !key.is_empty())
        .map(|(user, key)| SshKey {
            user: user.to_owned(),
            key: key.to_owned(),
        })
        .collect()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn entries(map: &Value) -> impl Iterator<Item = (&str, &Value)> {
    map.as_object()
        .into_iter()
        .flatten()
        .map(|(key, value)| (key.as_str(), value))
}

/// Returns a value as go-yaml reads it into a string.
fn scalar(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::Null | Value::Array(_) | Value::Object(_) => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "\
name: site
runcmd: [date]
write_files: [{path: /a, content: b}]
ssh_authorized_keys: [ssh-ed25519 shared]
users: [{name: bo, ssh_authorized_keys: ['github:bo']}]
stages:
  after-install: [{name: once}]
  boot: [{if: 'true', timesyncd: {NTP: a, PollIntervalMinSec: 32}}]
  initramfs.before: [{name: early, users: {al: {ssh_authorized_keys: [ssh-rsa al]}}}]
";

    fn log_names(steps: &[Step]) -> Vec<String> {
        let name = |step: &Step| format!("{} {}", step.stage, step.log_name);
        steps.iter().map(name).collect()
    }

    #[test]
    fn cloud_init_keys_need_header() {
        let plain = steps("/oem/a", CONFIG);
        assert_eq!(
            log_names(&plain),
            ["initramfs.before site.early", "boot site.0"]
        );
        assert!(plain[1].is_conditional && !plain[1].only_writes_files);
        assert_eq!(plain[1].time_settings["PollIntervalMinSec"], "32");

        let all = steps("/oem/a", &format!("#cloud-config\n{CONFIG}"));
        let expected = [
            "initramfs.before /oem/a.early",
            "initramfs /oem/a.0",
            "boot /oem/a..0",
            "boot /oem/a..1",
            "network /oem/a.0",
        ];
        assert_eq!(log_names(&all), expected);
        assert!(!all[2].only_writes_files && !all[2].is_conditional);
        let files = steps("", "#cloud-config\nwrite_files: [{path: /a}]");
        assert!(files.iter().all(|step| step.only_writes_files));
        assert_eq!(all[2].files[0].path, "/a");
        let keys: Vec<_> = all
            .iter()
            .flat_map(|step| &step.ssh_keys)
            .map(|key| (&*key.user, &*key.key, key.is_remote()))
            .collect();
        let expected = [
            ("al", "ssh-rsa al", false),
            ("bo", "ssh-ed25519 shared", false),
            ("bo", "github:bo", true),
        ];
        assert_eq!(keys, expected);
    }

    #[test]
    fn only_known_content_is_literal() {
        let drop_in = "/etc/systemd/system/k3s.service.d/override-yip.conf";
        for (step, path, content) in [
            ("files: [{path: a//./b, content: x}]", "/a/b", Some("x")),
            ("files: [{path: /a}]", "/a", Some("")),
            (
                "files: [{path: /a, content: aGk=, encoding: b64}]",
                "/a",
                Some("hi"),
            ),
            (
                "files: [{path: /a, content: aGk=, encoding: gz+b64}]",
                "/a",
                None,
            ),
            ("files: [{path: /a, content: !!binary aGk=}]", "/a", None),
            (
                "files: [{path: /a, content: '{{ .Values.Random }}'}]",
                "/a",
                None,
            ),
            ("files: [{path: /a, content: 1.50}]", "/a", None),
            ("downloads: [{path: /a, url: b}]", "/a", None),
            (
                "systemctl: {overrides: [{service: k3s, content: x}]}",
                drop_in,
                Some("x"),
            ),
        ] {
            let steps = steps("", &format!("stages: {{fs: [{{{step}}}]}}"));
            let file = &steps[0].files[0];
            let found = (&*file.path, file.content.as_deref());
            assert_eq!(found, (path, content.map(str::as_bytes)), "{step}");
        }
    }
}
