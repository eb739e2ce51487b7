//! Checks that defaults, examples and documentation use the same versions of the Kairos images.

/// The images that defaults, examples and docs may name. After a new release, change its version
/// here: the check then reports each place that has the old one.
const IMAGES: [&str; 11] = [
    "quay.io/kairos/hadron:v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1",
    // The latest images with an older Kubernetes, and with another distribution.
    "quay.io/kairos/hadron:v0.4.0-standard-amd64-generic-v4.1.2-k3s-v1.34.8-k3s1",
    "quay.io/kairos/hadron:v0.0.4-standard-amd64-generic-v4.0.3-k3s-v1.33.9-k3s1",
    "quay.io/kairos/ubuntu:24.04-standard-amd64-generic-v3.7.2-k3s-v1.33.7-k3s3",
    "quay.io/kairos/kairos-init:v4.9.3",
    // Automatic updates read the approved release from this tag.
    "quay.io/kairos/kairos-init:latest",
    "quay.io/kairos/auroraboot:v4.9.3",
    // The version whose web UI was tried, see deploy/examples/auroraboot.yaml.
    "quay.io/kairos/auroraboot:v0.26.2",
    "quay.io/containers/buildah:v1.43.1",
    // The recipes for afterLastNode.
    "quay.io/curl/curl:8.16.0",
    "quay.io/prometheus/alertmanager:v0.28.1",
];
const REGISTRY: &str = "quay.io/";
/// The flags of the artifact-controller, with its default images and its default version.
const FLAGS: &str = "crates/artifact-controller/src/args.rs";
/// The file that names the buildah of the tests.
const TESTED_BUILDAH: &str = "e2e/assets/src/buildah.rs";

/// Reports other tags of that registry, except in tests. Each file has a path and a text.
pub(super) fn check(files: &[(String, String)]) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in files.iter().filter(|(path, _)| !is_test(path)) {
        let code = text
            .lines()
            .enumerate()
            .take_while(|(_, line)| *line != "mod tests {");
        for (index, line) in code {
            for image in images(line).filter(|image| !IMAGES.contains(image)) {
                let number = index + 1;
                findings.push(format!(
                    "{path}:{number}: names {image}; \
                     write an image from xtask/src/tidy/images.rs, or change the version there"
                ));
            }
        }
    }
    findings.extend(check_defaults(files));
    findings
}

/// Reports defaults of builds that are not from one Kairos release, or that do not fit the buildah
/// that the tests run.
fn check_defaults(files: &[(String, String)]) -> Vec<String> {
    let kairos = after("/kairos-init:").unwrap_or_default();
    let buildah = after("/buildah:v").and_then(|version| version.rsplit_once('.'));
    let (buildah_minor, _patch) = buildah.unwrap_or_default();
    [
        (FLAGS, format!("/kairos-init:{kairos}\"")),
        (FLAGS, format!("/auroraboot:{kairos}\"")),
        (FLAGS, format!("default_value = \"{kairos}\"")),
        (
            TESTED_BUILDAH,
            format!("BUILDAH_VERSION: &str = \"{buildah_minor}."),
        ),
    ]
    .into_iter()
    .filter(|(file, expected)| {
        files
            .iter()
            .any(|(path, text)| path == file && !text.contains(expected))
    })
    .map(|(file, expected)| {
        format!("{file}: lacks `{expected}`; use the versions of xtask/src/tidy/images.rs")
    })
    .collect()
}

/// Returns what follows `name` in the first of the [`IMAGES`] that has it.
fn after(name: &str) -> Option<&'static str> {
    IMAGES
        .iter()
        .find_map(|image| Some(image.split_once(name)?.1))
}

fn is_test(path: &str) -> bool {
    path.starts_with("e2e/") || path.contains("/tests/") || path.ends_with("tests.rs")
}

/// Returns the images with a tag in a line.
fn images(line: &str) -> impl Iterator<Item = &str> {
    line.match_indices(REGISTRY)
        .map(|(start, _)| {
            let is_end =
                |letter: char| !letter.is_ascii_alphanumeric() && !"./:_-".contains(letter);
            let name = line[start..].split(is_end).next().unwrap_or_default();
            name.trim_end_matches(['.', ':'])
        })
        .filter(|name| name.contains(':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<String> {
        check(&[(path.to_owned(), text.to_owned())])
    }

    #[test]
    fn finds_other_version_in_docs_and_code() {
        let text = format!(
            "All of quay.io/kairos/hadron.\nUse `{}`.\nOr quay.io/kairos/ubuntu:v3.\n",
            IMAGES[0]
        );
        for path in ["docs/carrot.md", "crates/carrot/src/build.rs"] {
            let findings = found(path, &text);
            assert_eq!(findings.len(), 1);
            let prefix = format!("{path}:3: names quay.io/kairos/ubuntu:v3; ");
            assert!(findings[0].starts_with(&prefix), "{findings:?}");
        }
    }

    /// Nodes reject an image from an older kairos-init than their own.
    #[test]
    fn default_tools_are_not_older_than_documented_image() {
        let version = |name| -> Vec<u32> {
            let tag = after(name).unwrap().split('-').next().unwrap();
            tag.split('.').map(|part| part.parse().unwrap()).collect()
        };
        assert!(version("/kairos-init:v") >= version("-generic-v"));
    }

    #[test]
    fn finds_outdated_default_or_tested_buildah() {
        let flags = include_str!("../../../crates/artifact-controller/src/args.rs");
        let buildah = include_str!("../../../e2e/assets/src/buildah.rs");
        for (path, text, version) in [(FLAGS, flags, "= \"v"), (TESTED_BUILDAH, buildah, "= \"1")] {
            assert_eq!(found(path, text), [""; 0]);
            assert_eq!(found(path, &text.replace(version, "= \"0")).len(), 1);
        }
    }

    #[test]
    fn tests_may_name_any_version() {
        let module = "mod tests {\n    \"quay.io/kairos/ubuntu:v3\"\n";
        assert_eq!(found("crates/carrot/src/build.rs", module), [""; 0]);
        let image = "quay.io/kairos/ubuntu:v3";
        assert_eq!(found("crates/carrot/src/build/tests.rs", image), [""; 0]);
        assert_eq!(found("e2e/src/carrot.rs", image), [""; 0]);
    }
}
