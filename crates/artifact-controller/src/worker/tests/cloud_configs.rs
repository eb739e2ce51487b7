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

const IN_SECRET: &str = "/kairos/cloud-config/cloud-config.yaml";
const DISK: &str = "{imageName: a, cloudImage: true, cloudConfigRef: {name: c}}";

#[test]
fn missing_pull_secret_warns() {
    let plan = plan("{imageName: a, iso: true, imagePullSecrets: [{name: s}]}");
    let warnings = prepare(&Sandbox::new(&[]).layout, &plan).unwrap();
    assert!(
        warnings.contains("The pull Secret \"s\" is missing"),
        "{warnings}"
    );
}

#[test]
fn empty_or_undecodable_config_fails() {
    for (bytes, expected) in [(&b" \n"[..], "is empty"), (b"name: Ren\xe9", "as UTF-8")] {
        let sandbox = Sandbox::new(&[]);
        sandbox.write(IN_SECRET, bytes);
        let error = prepare(&sandbox.layout, &plan(DISK)).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn saved_config_gets_header_that_kairos_finds() {
    for (start, expected) in [
        ("## template: jinja\n#cloud-config \n", ""),
        ("", "#cloud-config\n"),
        ("---\n#cloud-config\n", "#cloud-config\n"),
        ("# cloud-config\n", "#cloud-config\n"),
        ("#kairos-config\n", "#cloud-config\n"),
    ] {
        let text = format!("{start}users:\n- name: rené\n");
        for bytes in saved_forms(&text) {
            let sandbox = Sandbox::new(&[]);
            sandbox.write(IN_SECRET, bytes);
            assert_eq!(prepare(&sandbox.layout, &plan(DISK)).unwrap(), "");
            let written = sandbox.read(paths::CLOUD_CONFIG).replace('\r', "");
            assert_eq!(written, format!("{expected}{text}"));
        }
    }
}

#[test]
fn config_that_kairos_ignores_fails_with_line() {
    for text in [
        "a: b\n\t\nc: d\n",
        "users:\n- groups: horse\n",
        "a: b\n--- horse\n",
        "install:\n\u{a0} horse: true\n",
        "a: '[[[ horse'\nhostname: {{ .Name }}\n",
    ] {
        let error = check_cloud_config("cloudImage: true", text).unwrap_err();
        assert!(
            error.contains("line 3") && !error.contains("horse"),
            "{error}"
        );
    }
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
        "a: &a {1: .inf}\nb:\n  <<: *a\nc: !!binary aGk=\n---\n",
        "a: 'b'# comment\n",
        &format!("a: b\n{}c: d\n", "# comment\n".repeat(100)),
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
