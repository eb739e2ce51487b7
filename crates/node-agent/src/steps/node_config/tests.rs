//! Runs both steps on a node that is a directory. `boot` stands in for Kairos.

use std::io;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use contracts::samples;
use kairos_host::commands::Commands;
use tempfile::TempDir;

use super::*;
use crate::host::cloud_config::declared::{ORIGINALS, cloud_configs};
use crate::steps::container::{FileSystemSize, Kernel};

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
const FILE: &str = "/oem/91_a.yaml";
const KEYS: &str = "/home/bo/.ssh/authorized_keys";
const TIME: &str = "/etc/systemd/timesyncd.conf.d/10-yip.conf";
const OTHER: &str = "runcmd: [date]\n";

struct Node(TempDir);

impl Kernel for Node {
    fn file_system_size(&self, _: &Path) -> Option<FileSystemSize> {
        None
    }

    fn disk_usage(&self, _: &Path) -> Option<u64> {
        None
    }

    fn change_root(&self, directory: &Path) -> io::Result<PathBuf> {
        Ok(directory.to_owned())
    }

    fn sync(&self, _: &Path) {}

    fn sleep(&self, _: Duration) {}
}

impl Node {
    fn new() -> Self {
        let node = Self(TempDir::new().unwrap());
        node.write("/etc/kairos-release", "KAIROS_VERSION=v1\n");
        node.write("/etc/passwd", "bo:x:1000:1000::/home/bo:/bin/sh\n");
        node.write(BOOT_ID, "boot");
        for directory in ["/oem", "/usr/bin", "/usr/local"] {
            fs::create_dir_all(node.path(directory)).unwrap();
        }
        let agent = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/kairos-agent.sh");
        symlink(agent, node.path("/usr/bin/kairos-agent")).unwrap();
        node
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(path.trim_start_matches('/'))
    }

    fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), content).unwrap();
    }

    fn read(&self, path: &str) -> Option<String> {
        fs::read_to_string(self.path(path)).ok()
    }

    fn mode(&self, path: &str) -> u32 {
        self.path(path).metadata().unwrap().permissions().mode() & 0o777
    }

    /// Returns the termination message.
    fn run(&self, step: Step, owner: &str, content: Option<&[u8]>) -> Result<String, String> {
        let content_hash = short_hash(content.unwrap_or_default());
        self.write("/secret", content.unwrap_or_default());
        let args = NodeConfigArgs {
            step,
            owner: owner.to_owned(),
            file: content.map(|_| "/secret".to_owned()),
            inline: false,
            remove: content.is_none(),
        };
        let variables = [
            ("HOST_DIR".into(), self.0.path().into()),
            ("NODE_NAME".into(), "w1".into()),
            ("CONTENT_HASH".into(), content_hash.into()),
        ];
        let container = Container {
            root: self.0.path().to_owned(),
            commands: Commands::new(variables, tempfile::tempfile().unwrap()),
            kernel: self,
        };
        run(&args, &container)
            .map(|result| result.to_string())
            .map_err(|failure| failure.result.to_string())
    }

    /// Returns the code of the preflight.
    fn preflight(&self, owner: &str, content: Option<&str>) -> String {
        let (Ok(message) | Err(message)) =
            self.run(Step::Preflight, owner, content.map(str::as_bytes));
        StepResult::from(&*message).code().unwrap()
    }

    /// Applies the content twice, as a Job may, and boots. Returns the first message.
    fn configure(&self, name: &str, content: Option<&str>) -> String {
        let (owner, content) = (format!("shop/{name}"), content.map(str::as_bytes));
        let message = self.run(Step::Apply, &owner, content).unwrap();
        self.run(Step::Apply, &owner, content).unwrap();
        self.boot();
        message
    }

    /// Runs the steps without a condition.
    fn boot(&self) {
        self.write(BOOT_ID, self.read(BOOT_ID).unwrap() + "+");
        let append = |path, line: String| {
            let content = self.read(path).unwrap_or_default();
            if !content.contains(&line) {
                self.write(path, content + &line);
            }
        };
        for path in cloud_configs(&HostRoot::open(self.0.path()).unwrap()).unwrap() {
            let steps = cloud_config::steps(&path, &self.read(&path).unwrap());
            for step in steps.into_iter().filter(|step| !step.is_conditional) {
                for file in step.files {
                    self.write(&file.path, file.content.unwrap_or(b"rendered".into()));
                    let mode = fs::Permissions::from_mode(0o644);
                    fs::set_permissions(self.path(&file.path), mode).unwrap();
                }
                for key in step.ssh_keys {
                    append(KEYS, format!("{}\n", key.key));
                }
                for (key, value) in step.time_settings {
                    let content = self.read(TIME).unwrap_or_else(|| "[Time]\n".to_owned());
                    let lines = content.split_inclusive('\n');
                    let others: String = lines.filter(|line| !line.starts_with(&key)).collect();
                    self.write(TIME, format!("{others}{key}  = {value}\n"));
                }
            }
        }
    }

    fn records(&self) -> Vec<String> {
        let files = fs::read_dir(self.path(ORIGINALS)).unwrap();
        let name = |file: io::Result<fs::DirEntry>| file.unwrap().file_name().into_string();
        files.map(|file| name(file).unwrap()).collect()
    }
}

fn writing(path: &str, content: &str) -> String {
    format!("write_files: [{{path: {path}, content: '{content}'}}]\n")
}

#[test]
fn node_is_skipped_only_after_boot_with_content() {
    let node = Node::new();
    assert_eq!(node.preflight("shop/a", None), "AlreadyConfigured");
    assert_eq!(node.preflight("shop/a", Some(OTHER)), "ConfigChecked");
    assert_eq!(node.read(FILE), None);
    let applied = node.run(Step::Apply, "shop/a", Some(OTHER.as_bytes()));
    assert_eq!((applied.as_deref(), node.mode(FILE)), (Ok(""), 0o600));
    assert_eq!(node.preflight("shop/a", Some(OTHER)), "ConfigChecked");
    node.boot();
    assert_eq!(node.preflight("shop/a", Some(OTHER)), "AlreadyConfigured");
    assert_eq!(
        node.preflight("shop/a", Some("runcmd: [id]")),
        "ConfigChecked"
    );
    assert_eq!(node.preflight("shop/a", None), "ConfigChecked");
    node.configure("a", None);
    assert_eq!(node.read(FILE), None);

    fs::remove_file(node.path("/etc/kairos-release")).unwrap();
    assert_eq!(node.preflight("shop/a", Some(OTHER)), "NotKairos");
}

#[test]
fn files_as_users_save_them_have_effect() {
    let body = writing("/opt/é", "x");
    let with_header = format!("#cloud-config\n{body}");
    let utf16 = format!("\u{feff}{with_header}");
    for content in [
        body.clone().into_bytes(),
        format!("\u{feff}{with_header}").into_bytes(),
        with_header.replace('\n', "\r\n").into_bytes(),
        utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        format!("# Owned by the platform team\n{with_header}").into_bytes(),
        format!("#cloud-config for the edge nodes\n{body}").into_bytes(),
        format!("---\n{with_header}").into_bytes(),
    ] {
        let node = Node::new();
        node.run(Step::Apply, "shop/a", Some(&content)).unwrap();
        node.boot();
        assert_eq!(node.read("/opt/é").as_deref(), Some("x"), "{content:?}");
        let report = node.run(Step::Preflight, "shop/a", Some(&content)).unwrap();
        assert!(report.starts_with("AlreadyConfigured"), "{report}");
    }
}

#[test]
fn content_without_effect_is_rejected() {
    for (content, expected) in [
        (&b""[..], "is empty"),
        (b"#cloud-config\n\n", "is empty"),
        (b"a: b\nruncmd: [\xe9]", "UTF-8 or UTF-16 in line 2"),
        (b"name: secret", "has no key that a boot reads"),
        (b"runcmd: []\n\tsecret", "not valid YAML in line 2"),
        (b"runcmd: [secret]\nk3s: {enabled: true}", "config.yaml.d"),
        (
            b"stages:\n boot: []\n secret: []",
            "stage in line 3 whose result a node cannot check",
        ),
        (
            b"runcmd: []\nunknown_secret: a",
            "key that no boot reads in line 2",
        ),
        (
            b"stages:\n boot:\n - secret: wrong-type",
            "wrong type or format in line 3",
        ),
    ] {
        for step in [Step::Preflight, Step::Apply] {
            let node = Node::new();
            let message = node.run(step, "shop/a", Some(content)).unwrap_err();
            assert!(message.starts_with("InvalidConfig;"), "{message}");
            assert!(
                message.contains(expected) && !message.contains("secret"),
                "{message}"
            );
            assert_eq!(node.read(FILE), None);
        }
    }
}

#[test]
fn missing_check_is_warning() {
    let node = Node::new();
    fs::remove_file(node.path("/usr/bin/kairos-agent")).unwrap();
    assert_eq!(node.preflight("shop/a", Some(OTHER)), "ConfigChecked");
    assert_eq!(
        node.configure("a", Some(OTHER)),
        format!("warning: {SKIPPED}")
    );
}

#[test]
fn released_file_is_taken_over() {
    let node = Node::new();
    node.configure("a", Some(&writing("/opt/x", "shop")));
    assert_eq!(node.preflight("bank/a", None), "OtherOwner");
    let message = node.run(Step::Apply, "bank/a", Some(OTHER.as_bytes()));
    let message = message.unwrap_err();
    assert!(
        message.contains("shop/a") && message.contains(FILE),
        "{message}"
    );

    let script = message.split('\'').nth(1).unwrap();
    let mut sed = std::process::Command::new("sed");
    assert!(
        sed.args(["-i", script])
            .arg(node.path(FILE))
            .status()
            .unwrap()
            .success()
    );
    node.run(Step::Apply, "bank/a", Some(OTHER.as_bytes()))
        .unwrap();
    assert_eq!(node.preflight("shop/a", Some(OTHER)), "OtherOwner");
    assert_eq!(node.read("/opt/x"), None);
}

#[test]
fn file_from_before_node_configs_is_taken_over() {
    let node = Node::new();
    let text = format!("#cloud-config\n{}", writing("/opt/x", "a"));
    node.write(FILE, &text);
    node.boot();
    assert_eq!(node.preflight("shop/a", Some(&text)), "ConfigChecked");
    node.configure("a", Some(&text));
    node.configure("a", Some(OTHER));
    assert_eq!(node.read("/opt/x"), None);
}

#[test]
fn dropped_file_gets_its_original_back() {
    for original in [None, Some("mine")] {
        for next in [None, Some(OTHER)] {
            let node = Node::new();
            if let Some(original) = original {
                node.write("/opt/x", original);
                let mode = fs::Permissions::from_mode(0o710);
                fs::set_permissions(node.path("/opt/x"), mode).unwrap();
            }
            node.configure("a", Some(&writing("/opt/x", "one")));
            node.configure("a", Some(&writing("/opt//x", "{{ .Values.Random }}")));
            assert_eq!(node.configure("a", next), "");
            assert_eq!(node.read("/opt/x").as_deref(), original);
            assert!(original.is_none() || node.mode("/opt/x") == 0o710);
            assert_eq!(node.records(), [""; 0]);
        }
    }
}

#[test]
fn other_path_to_same_file_keeps_original() {
    for original in [None, Some("mine")] {
        for second in ["a", "b"] {
            let node = Node::new();
            node.write("/opt/other", "");
            symlink("opt", node.path("/link")).unwrap();
            if let Some(original) = original {
                node.write("/opt/x", original);
            }
            node.configure("a", Some(&writing("/opt/x", "one")));
            node.configure(second, Some(&writing("/link/x", "two")));
            for name in ["a", "b"] {
                assert_eq!(node.configure(name, None), "");
            }
            assert_eq!(node.read("/opt/x").as_deref(), original, "{second}");
            assert_eq!(node.records(), [""; 0]);
        }
    }
}

/// A timer may run the stage `reconcile` as soon as the cloud config exists.
#[test]
fn declared_file_is_saved_before_cloud_config_is_written() {
    let node = Node::new();
    fs::create_dir_all(node.path(SAVED)).unwrap();
    let config = b"stages: {reconcile: [{files: [{path: /opt/x}]}]}";
    node.run(Step::Apply, "shop/a", Some(config)).unwrap();
    assert!(node.path(&format!("{SAVED}/absent/opt/x")).exists());
}

#[test]
fn changed_file_stays() {
    let conditional = "stages: {fs: [{if: 'false', downloads: [{path: /opt/x}]}]}".to_owned();
    for config in [writing("/opt/x", "ours"), conditional] {
        let node = Node::new();
        node.configure("a", Some(&config));
        node.write("/opt/x", "mine");
        let message = node.configure("a", None);
        assert!(message.contains("/opt/x (1 in all)"), "{message}");
        assert_eq!(node.read("/opt/x").as_deref(), Some("mine"));
    }
}

#[test]
fn shared_file_stays_until_last_config_drops_it() {
    for [first, last] in [["a", "b"], ["b", "a"]] {
        let node = Node::new();
        node.write("/opt/x", "mine");
        node.configure("a", Some(&writing("/opt/x", "a")));
        node.configure("b", Some(&writing("/opt/x", "b")));
        node.run(Step::Apply, &format!("shop/{first}"), None)
            .unwrap();
        assert_eq!(node.read("/opt/x").as_deref(), Some("b"));
        node.boot();
        node.configure(last, None);
        assert_eq!(node.read("/opt/x").as_deref(), Some("mine"));
    }
}

#[test]
fn only_dropped_keys_leave() {
    let node = Node::new();
    let user =
        |keys| format!("#cloud-config\nusers: [{{name: bo, ssh_authorized_keys: [{keys}]}}]");
    node.write(KEYS, "ssh before\n");
    node.configure(
        "a",
        Some(&user("ssh before, ssh old, ssh shared, ssh kept")),
    );
    node.write("/usr/local/cloud-config/b.yml", user("ssh shared"));
    node.write(KEYS, node.read(KEYS).unwrap() + "ssh older");
    let message = node.run(Step::Apply, "shop/a", Some(user("ssh kept").as_bytes()));
    assert_eq!(message.unwrap(), "");
    assert_eq!(
        node.read(KEYS).unwrap(),
        "ssh before\nssh shared\nssh kept\nssh older"
    );

    node.configure("a", Some(&user("'github:bo'")));
    assert!(node.configure("a", None).contains("downloaded stay"));
}

#[test]
fn users_with_one_home_lose_their_own_keys() {
    let node = Node::new();
    let passwd = node.read("/etc/passwd").unwrap();
    node.write("/etc/passwd", passwd.replacen("bo", "al", 1) + &passwd);
    node.write(KEYS, "ssh before\n");
    let keys = "{al: [ssh a, ssh before, ssh c], bo: [ssh b, ssh d]}";
    let config = format!("stages: {{fs: [{{authorized_keys: {keys}}}]}}");
    node.configure("a", Some(&config));
    node.configure(
        "a",
        Some(&config.replace("ssh a,", "").replace("ssh b,", "")),
    );
    assert_eq!(node.read(KEYS).unwrap(), "ssh before\nssh c\nssh d\n");
    node.configure("a", None);
    assert_eq!(node.read(KEYS).unwrap(), "ssh before\n");
}

#[test]
fn dropped_time_setting_gets_its_original_back() {
    let node = Node::new();
    node.write(TIME, "[Time]\nNTP=mine");
    let settings = "{NTP: a, FallbackNTP: b, RootDistanceMaxSec: 5}";
    node.configure(
        "a",
        Some(&format!("stages: {{fs: [{{timesyncd: {settings}}}]}}")),
    );
    node.write(TIME, node.read(TIME).unwrap().replace("= 5", "= 6"));
    node.configure("a", None);
    assert_eq!(
        node.read(TIME).unwrap(),
        "[Time]\nNTP=mine\nRootDistanceMaxSec  = 6\n"
    );
}

#[test]
fn samples_of_node_config_survive() {
    for sample in samples::read("node-config-file") {
        let node = Node::new();
        node.write(FILE, sample.text());
        assert_eq!(node.preflight("shop/a", Some(OTHER)), "AlreadyConfigured");
        assert_eq!(node.preflight("bank/a", Some(OTHER)), "OtherOwner");
    }
    let node = Node::new();
    node.write("/opt/x", "mine");
    let step = "{files: [{path: /opt/x}], timesyncd: {NTP: a}, authorized_keys: {bo: [ssh a]}}";
    node.configure("a", Some(&format!("stages: {{fs: [{step}]}}")));
    let paths = node.records().into_iter();
    samples::check_words(
        "node-config-original",
        paths.map(|name| format!("{ORIGINALS}/{name}")),
    );
}
