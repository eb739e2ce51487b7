//! Runs the table in `tests/data/versions.yaml`.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::HEAD;
use crate::test_node::TestNode;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    /// The file /etc/kairos-release of the node.
    text: Option<String>,
    /// Number of padding bytes before this text.
    repeat: Option<usize>,
    /// All files of the node, if it has others.
    files: Option<BTreeMap<String, File>>,
    /// The file /etc/kairos-release of the image. By default, its version is v2.
    image: Option<String>,
    /// The node is skipped with this report.
    skip: Option<String>,
    /// The node is upgraded, and the log names this as its current version.
    go: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum File {
    Text(String),
    Link(String),
}

#[test]
fn release_files_are_read_as_expected() {
    let cases: Vec<Case> = serde_saphyr::from_str(include_str!("../data/versions.yaml")).unwrap();
    for case in cases {
        let node = TestNode::new();
        node.remove("host/etc/kairos-release");
        if case.skip.as_deref() == Some("NotKairos") {
            node.boots("root=UUID=1");
        }
        if let Some(text) = &case.text {
            // The comments move the text beyond the part of the file that is read.
            let before = "#".repeat(case.repeat.unwrap_or(0));
            node.write(
                "host/etc/kairos-release",
                &format!("KAIROS_ID=kairos\n{before}\n{text}"),
            );
            if case.repeat.is_none() {
                node.write("host/etc/kairos-release", text);
            }
        }
        for (path, file) in case.files.iter().flatten() {
            match file {
                File::Text(text) => node.write(&format!("host{path}"), text),
                File::Link(target) => node.link(&format!("host{path}"), target),
            }
        }
        if let Some(image) = &case.image {
            node.write("image/etc/kairos-release", image);
        }
        // The table is about skips, so no other check may reject an image.
        let outcome = node.run(&["preflight", "OtherKubernetes", "Downgrade"]);
        let name = &case.name;
        assert_eq!(outcome.status, 0, "{name}: {}", outcome.output);
        match (&case.skip, &case.go) {
            (Some(reason), None) => {
                let reported = outcome.termination.split(';').next();
                assert_eq!(reported, Some(&**reason), "{name}: {}", outcome.output);
            }
            (None, Some(version)) => {
                assert_eq!(outcome.termination, "", "{name}");
                let expected = format!("node: {version}, booted active\n");
                assert!(
                    outcome.output.contains(&expected),
                    "{name}: {}",
                    outcome.output
                );
                assert!(
                    case.image.is_some() || outcome.output.starts_with(HEAD),
                    "{name}"
                );
            }
            _ => panic!("{name} expects a skip or a go"),
        }
    }
}
