//! Tests that the text in `osRelease` and `kairosRelease` stays text.

use kairos_host::release::Release;

use super::*;

#[test]
fn shell_and_operator_read_value_as_written() {
    let path = "/build/rootfs/etc/kairos-release";
    for (line, value) in [
        ("KAIROS_NAME=Bo's OS (edge)", "Bo's OS (edge)"),
        (
            "KAIROS_NAME=\"$(echo ran) `echo ran`\"",
            "$(echo ran) `echo ran`",
        ),
        ("\u{feff}KAIROS_NAME = edge\r\n", "edge"),
    ] {
        let sandbox = Sandbox::new(&[(path, "KAIROS_NAME=old\n")]);
        let spec = serde_json::json!({"imageName": "a", "kairosRelease": line});
        let spec = spec.to_string().replace('\u{feff}', "\\ufeff");
        customize(&sandbox.layout, &plan(&spec)).unwrap();
        let script = format!(". .{path}; printf %s \"$KAIROS_NAME\" > name");
        super::images::shell(&sandbox, &script);
        assert_eq!(sandbox.read("/name"), value);
        assert_eq!(
            Release::parse(&sandbox.read(path)).assigned("NAME"),
            Some(value)
        );
    }
}

#[test]
fn line_without_assignment_is_invalid() {
    let spec = r#"{imageName: a, osRelease: "ID=a\necho ran"}"#;
    let error = crate::plan::plan(&artifact("my", spec), &settings()).unwrap_err();
    assert!(
        error.0.starts_with("osRelease has no KEY=value in line 2"),
        "{error}"
    );
}
