//! Merges the pull Secrets into one file with registry credentials, which all tools read.

use std::path::Path;

use anyhow::{Result, bail};
use serde_json::{Map, Value, json};

use crate::worker::fs::{read_text, with_path};

/// The only key under which AuroraBoot finds credentials for Docker Hub. buildah accepts it too.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";

/// Merges the Secrets below `directory` into `target`. Each has a directory of its own, and the
/// first one with an entry for a registry wins. Returns the names of Secrets that are missing or
/// empty.
pub(crate) fn merge(directory: &Path, secrets: &[String], target: &Path) -> Result<Vec<String>> {
    let mut merged = Map::new();
    let mut missing = Vec::new();
    for (index, name) in secrets.iter().enumerate() {
        let path = directory.join(index.to_string()).join("config.json");
        if !path.exists() {
            missing.push(name.clone());
            continue;
        }
        let text = read_text(&path, &format!("the pull Secret {name:?}"))?;
        // The parser's error would show parts of the content.
        let mut content: Value = serde_json::from_str(&text).unwrap_or_default();
        let Some(Value::Object(registries)) = content.get_mut("auths").map(Value::take) else {
            bail!(
                "the pull Secret {name:?} is not in Docker's format. Create it with `kubectl \
                 create secret docker-registry`"
            );
        };
        for (registry, credentials) in registries {
            merged.entry(key(&registry)).or_insert(credentials);
        }
    }
    let text = json!({ "auths": merged }).to_string();
    with_path("write", target, std::fs::write(target, text))?;
    Ok(missing)
}

fn key(registry: &str) -> String {
    let address = registry
        .trim_start_matches("https://")
        .trim_end_matches('/');
    let host = address.trim_end_matches("/v1").trim_end_matches("/v2");
    let is_hub = ["docker.io", "index.docker.io", "registry-1.docker.io"].contains(&host);
    let key = if is_hub { DOCKER_HUB } else { registry };
    key.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn merged(contents: &[&str]) -> Result<(Vec<String>, Value)> {
        let directory = tempfile::tempdir().unwrap();
        for (index, content) in contents.iter().enumerate() {
            let secret = directory.path().join(index.to_string());
            std::fs::create_dir(&secret).unwrap();
            if !content.is_empty() {
                std::fs::write(secret.join("config.json"), content).unwrap();
            }
        }
        let target = directory.path().join("merged");
        let names = ["one", "two", "three"].map(str::to_owned);
        let missing = merge(directory.path(), &names[..contents.len()], &target)?;
        let text = std::fs::read(target).unwrap();
        Ok((missing, serde_json::from_slice(&text).unwrap()))
    }

    #[test]
    fn first_pull_secret_wins() {
        let first = r#"{"auths": {"a": {"auth": "1"}}, "credHelpers": {}}"#;
        let second = r#"{"auths": {"a": {"auth": "2"}, "docker.io": {"auth": "3"}}}"#;
        let second = &format!("\u{feff}{second}\r\n");
        let (missing, merged) = merged(&[first, second, ""]).unwrap();
        assert_eq!(missing, ["three"]);
        let expected = json!({"auths": {"a": {"auth": "1"}, DOCKER_HUB: {"auth": "3"}}});
        assert_eq!(merged, expected);
    }

    #[test]
    fn docker_hub_addresses_are_normalized() {
        for address in ["docker.io", "https://registry-1.docker.io/v2/", DOCKER_HUB] {
            assert_eq!(key(address), DOCKER_HUB);
        }
        for address in ["docker.io/team", "https://registry.example.com/v2/"] {
            assert_eq!(key(address), address);
        }
    }

    #[test]
    fn malformed_secret_is_named_but_not_quoted() {
        let error = merged(&["password"]).unwrap_err().to_string();
        assert!(error.contains("\"one\""), "{error}");
        assert!(!error.contains("password"), "{error}");
    }
}
