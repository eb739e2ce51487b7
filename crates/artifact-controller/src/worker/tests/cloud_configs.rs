//! Tests the errors and warnings about a cloud config.

use super::*;

/// Returns the warnings or the error about a cloud config for these formats.
fn check_cloud_config(formats: &str, text: &str) -> Result<String, String> {
    let config = format!("#cloud-config\n{text}");
    let sandbox = Sandbox::new(&[("/kairos/cloud-config/cloud-config.yaml", &config)]);
    for name in "PK.auth KEK.auth db.auth db.key db.pem tpm2-pcr-private.pem".split(' ') {
        sandbox.write(&format!("/kairos/keys/{name}"), "");
    }
    let files = format!("{formats}, cloudConfigRef: {{name: c}}");
    let plan = plan(&format!("{{image: {{ref: a}}, artifacts: {{{files}}}}}"));
    prepare(&sandbox.layout, &plan).map_err(|error| error.to_string())
}

#[test]
fn suspicious_input_warns() {
    let spec =
        "{imageName: a, iso: true, cloudConfigRef: {name: c}, imagePullSecrets: [{name: s}]}";
    let config = "/kairos/cloud-config/cloud-config.yaml";
    for (text, expected) in [
        ("users: []", "Kairos ignores its users"),
        ("#cloud-config\na: '[[[ .X ]]]'", "contains \"[[[\""),
        (
            "## template: jinja\n#cloud-config \nusers: []",
            "The pull Secret \"s\" is missing",
        ),
    ] {
        let warnings = prepare(&Sandbox::new(&[(config, text)]).layout, &plan(spec)).unwrap();
        assert!(warnings.contains(expected), "{warnings}");
        assert_eq!(
            warnings.matches("The cloud config").count(),
            usize::from(!text.starts_with("##"))
        );
    }
    let error = prepare(&Sandbox::new(&[(config, " \n")]).layout, &plan(spec)).unwrap_err();
    assert!(error.to_string().contains("is empty"), "{error}");
}

#[test]
fn invalid_yaml_fails_without_being_quoted() {
    let error = check_cloud_config("iso: true", "a: b\npasswd: horse: battery\n").unwrap_err();
    assert!(error.contains("not valid YAML in line 3"), "{error}");
    assert!(!error.contains("horse"), "{error}");
    let error = check_cloud_config("iso: true", "horse: 1\nhorse: 2\n").unwrap_err();
    assert!(error.contains("repeats a key in line 3"), "{error}");
    assert!(!error.contains("horse"), "{error}");
    for text in [
        "",
        "hostname: edge-{{ trunc 4 .MachineID }}",
        "k3s:\n  args: [\n    a,\n  ]\n",
        "args: [\n  a\n]\n",
        "a: &a {1: .inf}\nb:\n  <<: *a\n---\nc: !!binary aGk=\n",
    ] {
        assert_eq!(
            check_cloud_config("iso: true", text),
            Ok(String::new()),
            "{text}"
        );
    }
}

#[test]
fn auto_install_without_admin_warns() {
    let auto = "install: {auto: true}";
    for (text, warns) in [
        (
            format!("{auto}\nusers: [{{name: horse, groups: [wheel]}}]"),
            true,
        ),
        (
            format!("{auto}\nusers: [{{name: a, groups: [admin]}}]"),
            false,
        ),
        (
            format!("{auto}\nstages: {{boot: [{{users: {{a: {{groups: [admin]}}}}}}]}}"),
            false,
        ),
        (format!("{auto}\nconfig_url: http://example.com"), false),
        ("install: {auto: true, nousers: true}".to_owned(), false),
        ("install: {device: auto}".to_owned(), false),
    ] {
        let warnings = check_cloud_config("iso: true", &text).unwrap();
        assert_eq!(warnings.contains("group admin"), warns, "{text}");
        assert!(!warnings.contains("horse"), "{warnings}");
    }
}

#[test]
fn selinux_in_signed_images_warns() {
    let text = "install: {selinux: {enabled: true}}";
    let warnings = check_cloud_config("uki: {iso: true, keysVolume: k}", text).unwrap();
    assert!(warnings.contains("install.selinux"), "{warnings}");
    assert_eq!(check_cloud_config("iso: true", text), Ok(String::new()));
}
