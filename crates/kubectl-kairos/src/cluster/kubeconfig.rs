//! Loads the kubeconfig as kubectl does.
//!
//! The kube crate differs from kubectl. It fails on a missing file in `KUBECONFIG`, takes an empty
//! field for a value, sends no credentials for an unknown user, keeps the line end of a token,
//! rejects line breaks in Base64, and quotes the lines around a syntax error, which may contain a
//! token.

use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail, ensure};
use kube::Config;
use kube::config::{AuthInfo, KubeConfigOptions, Kubeconfig, KubeconfigError};
use serde_json::{Value, json};

use crate::files::{is_missing, read_text};
use crate::flags::{ConnectionFlags, given};

/// The fields with paths, which are relative to their kubeconfig.
const PATH_FIELDS: [&str; 4] = [
    "certificate-authority",
    "client-certificate",
    "client-key",
    "tokenFile",
];

/// The fields with Base64, which the command `base64` wraps.
const DATA_FIELDS: [&str; 3] = [
    "certificate-authority-data",
    "client-certificate-data",
    "client-key-data",
];

/// Returns the configuration that the flags select. In a Pod without a kubeconfig, that is its
/// service account.
pub(crate) async fn configuration(flags: &ConnectionFlags) -> anyhow::Result<Config> {
    let [context, cluster, user] = [&flags.context, &flags.cluster, &flags.user]
        .map(|flag| given(flag.as_ref()).map(str::to_owned));
    let kubeconfig = read(flags)?;
    if let Some(user) = &user {
        let is_known = kubeconfig.auth_infos.iter().any(|own| own.name == *user);
        ensure!(is_known, "the kubeconfig has no user {user}");
    }
    let is_chosen = context.is_some() || cluster.is_some();
    let mut config = if kubeconfig.clusters.is_empty() && !is_chosen {
        Config::incluster().ok().with_context(|| {
            let files: Vec<_> = files(flags)
                .iter()
                .map(|file| file.display().to_string())
                .collect();
            format!("there is none in {}", files.join(" or "))
        })?
    } else {
        let options = KubeConfigOptions {
            context,
            cluster,
            user,
        };
        // The text of these errors includes that of their sources.
        Config::from_custom_kubeconfig(kubeconfig, &options)
            .await
            .map_err(|error| anyhow!("{error}"))?
    };
    let user = &mut config.auth_info;
    if let Some(name) = given(flags.as_user.as_ref()) {
        user.impersonate = Some(name.to_owned());
    }
    if !flags.as_group.is_empty() {
        user.impersonate_groups = Some(flags.as_group.clone());
    }
    trim_token(user)?;
    Ok(config)
}

/// Returns the merged kubeconfig. Only the file of `--kubeconfig` has to exist.
pub(crate) fn read(flags: &ConnectionFlags) -> anyhow::Result<Kubeconfig> {
    let is_named = given(flags.kubeconfig.as_ref()).is_some();
    let mut merged = Kubeconfig::default();
    for file in files(flags) {
        match read_file(&file) {
            Err(error) if is_missing(&error) && !is_named => {}
            read => merged = merged.merge(read?)?,
        }
    }
    Ok(merged)
}

fn files(flags: &ConnectionFlags) -> Vec<PathBuf> {
    if let Some(file) = given(flags.kubeconfig.as_ref()) {
        return vec![file.into()];
    }
    match env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) {
        Some(list) => env::split_paths(&list)
            .filter(|file| !file.as_os_str().is_empty())
            .collect(),
        None => vec![env::home_dir().unwrap_or_default().join(".kube/config")],
    }
}

fn read_file(file: &Path) -> anyhow::Result<Kubeconfig> {
    let invalid = || format!("{} is not a valid kubeconfig", file.display());
    let mut kubeconfig = match Kubeconfig::from_yaml(&read_text(file)?) {
        Ok(kubeconfig) => serde_json::to_value(kubeconfig)?,
        Err(KubeconfigError::Parse(error)) => match error.location() {
            Some(location) => bail!("{} from line {} on", invalid(), location.line()),
            None => bail!(invalid()),
        },
        Err(error) => bail!("{}: {error}", invalid()),
    };
    let directory = file.parent().unwrap_or(file);
    let resolve = |path: &mut Value| {
        if let Some(relative) = path.as_str() {
            *path = json!(directory.join(relative).to_string_lossy());
        }
    };
    remove_empty_fields(&mut kubeconfig);
    for (list, key) in [
        ("clusters", "cluster"),
        ("contexts", "context"),
        ("users", "user"),
    ] {
        let entries = kubeconfig.get_mut(list).and_then(Value::as_array_mut);
        for entry in entries.into_iter().flatten() {
            let Some(fields) = entry.get_mut(key) else {
                continue;
            };
            for field in DATA_FIELDS {
                if let Some(Value::String(data)) = fields.get_mut(field) {
                    data.retain(|character| !character.is_ascii_whitespace());
                }
            }
            remove_empty_fields(fields);
            for field in PATH_FIELDS {
                if let Some(path) = fields.get_mut(field) {
                    resolve(path);
                }
            }
            // A command without a slash is looked up in PATH.
            let command = fields.pointer_mut("/exec/command");
            if let Some(command) = command.filter(|command| command.to_string().contains('/')) {
                resolve(command);
            }
            if let Some(Value::String(server)) = fields.get_mut("server")
                && !server.contains("://")
            {
                server.insert_str(0, "https://");
            }
        }
    }
    serde_json::from_value(kubeconfig)
        .ok()
        .with_context(invalid)
}

fn remove_empty_fields(object: &mut Value) {
    if let Some(fields) = object.as_object_mut() {
        // kube requires a context to have this field.
        fields.retain(|name, value| value != "" || name == "cluster");
    }
}

/// Removes the whitespace around a token. Fails if the rest is not fit for a header, for which kube
/// would panic.
fn trim_token(user: &mut AuthInfo) -> anyhow::Result<()> {
    let written = serde_json::to_value(&*user)?["token"].take();
    let token = match (&user.token_file, written.as_str()) {
        (_, Some(token)) => token.to_owned(),
        (Some(file), None) => {
            let token = read_text(file.as_ref())?;
            ensure!(!token.trim().is_empty(), "{file} has no token");
            // kube reads a file without anything else again, as a rotated token requires.
            if std::fs::read(file).is_ok_and(|bytes| bytes == token.trim().as_bytes()) {
                return Ok(());
            }
            token
        }
        (None, None) => return Ok(()),
    };
    let token = token.trim();
    ensure!(
        !token.contains(char::is_control),
        "the token of the kubeconfig has a line break or another control character"
    );
    user.token = Some(token.into());
    Ok(())
}
