use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use api_types::nodeop::{NodeReason, NodeStatus};
use api_types::nodeopupgrade::UpgradePhase;
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use serde_json::json;

use super::record::UpdateRecord;
use super::*;
use crate::registry::tags::tests::node;
use crate::testing::{self, at, operation};

mod signatures;

const MIRROR: &str = "mirror.example.com:5000/quay/kairos/hadron";
const DIGEST: &str = "sha256:new";
const DAY: i64 = 86_400;

/// Returns the tag for versions such as `4.7.0/1.37.2`.
fn tag(versions: &str) -> String {
    let (kairos, kubernetes) = versions.split_once('/').unwrap();
    format!("v0.6.3-standard-amd64-generic-v{kairos}-k3s-v{kubernetes}-k3s1")
}

fn image(versions: &str) -> String {
    format!("{MIRROR}:{}", tag(versions))
}

fn hadron(name: &str, versions: &str) -> Node {
    let (kairos, kubernetes) = versions.split_once('/').unwrap();
    node(
        name,
        ["hadron", "v0.5.1"],
        &format!("v{kairos}"),
        &format!("v{kubernetes}-k3s1"),
    )
}

fn completed(image: &str, history: &[&str]) -> Operation {
    let mut upgrade = operation("Completed", &[]);
    upgrade.spec = json!({"image": image}).into();
    let history = history
        .iter()
        .map(|image| json!({"image": image, "result": "Failed"}));
    upgrade.status.history = serde_json::from_value(history.collect()).unwrap();
    upgrade
}

/// Returns an upgrade with the nodes and the history in this YAML. A finished one has ended at 0.
fn upgrade(phase: &str, image: &str, status: &str) -> Operation {
    let mut upgrade = operation(phase, &[]);
    upgrade.spec = json!({"image": image}).into();
    let mut fields = json!(upgrade.status);
    let given: BTreeMap<String, Value> = serde_saphyr::from_str(status).unwrap();
    for (field, value) in given {
        fields[field] = value;
    }
    upgrade.status = serde_json::from_value(fields).unwrap();
    upgrade
}

/// What the registry and the API server answer.
#[derive(Clone, Default)]
struct World {
    /// The tags of the image, as `TAG` or `TAG=DIGEST`. By default, a tag with a dot has the
    /// digest `sha256:TAG`, and any other has [`DIGEST`].
    tags: Vec<String>,
    /// The tags of kairos-init. Without any, its repository does not exist.
    init_tags: Vec<String>,
    /// A part of the paths for which the registry answers with an error.
    broken: Option<&'static str>,
    /// The image of `osartifact/NAME`, if the command names one.
    build: Option<&'static str>,
    /// The value of `--signed-by`.
    signed_by: Option<String>,
    /// Further responses of the registry, by the end of their path.
    files: BTreeMap<String, String>,
    nodes: Vec<Node>,
    /// The time of the run, in seconds after the end of a finished upgrade.
    seconds: i64,
    /// What the runs have printed to stderr.
    notes: Arc<Mutex<String>>,
}

impl World {
    fn new(tags: &str) -> Self {
        Self {
            tags: tags.split_whitespace().map(str::to_owned).collect(),
            ..Self::default()
        }
    }

    /// Returns a registry with these releases, and with what Kairos publishes beside each.
    fn kairos(nodes: &[Node], releases: &str) -> Self {
        let tags = releases
            .split_whitespace()
            .map(tag)
            .flat_map(|tag| {
                let k0s = tag.replace("k3s1", "k0s.0").replace("k3s", "k0s");
                [
                    format!("{tag}-uki"),
                    format!("{tag}-img"),
                    tag.replace("amd64-generic", "arm64-rpi4"),
                    k0s,
                    tag,
                ]
            })
            .chain(
                [
                    "stable",
                    "core-amd64",
                    "sha256-0123.sig",
                    "v0.6.3-core-amd64-generic-v4.99.0",
                ]
                .map(str::to_owned),
            )
            .collect();
        Self {
            tags,
            nodes: nodes.to_vec(),
            ..Self::default()
        }
    }

    fn approving(mut self, version: &str) -> Self {
        let tags = format!("v0.17.3=1 v{version}=2 latest=2 v4.98.0-scratch=3 v4.98.0=3");
        self.init_tags = Self::new(&tags).tags;
        self
    }

    fn after(mut self, seconds: i64) -> Self {
        self.seconds = seconds;
        self
    }

    fn respond(&self, request: &str) -> (String, String) {
        let path = request.split([' ', '?']).nth(1).unwrap();
        if let Some((_, body)) = self.files.iter().find(|(end, _)| path.ends_with(*end)) {
            return ("200 OK".to_owned(), body.clone());
        }
        let is_init = path.contains("kairos-init");
        let tags: BTreeMap<&str, String> = if is_init { &self.init_tags } else { &self.tags }
            .iter()
            .map(|tag| match tag.split_once('=') {
                Some((tag, digest)) => (tag, digest.to_owned()),
                None if tag.contains('.') => (tag.as_str(), format!("sha256:{tag}")),
                None => (tag.as_str(), DIGEST.to_owned()),
            })
            .collect();
        let not_found = json!({"errors": [{"code": "MANIFEST_UNKNOWN", "message": "unknown"}]});
        let (head, body) = match path.split_once("/manifests/") {
            _ if self.broken.is_some_and(|part| path.contains(part)) => {
                ("503 -\r\nretry-after: 3600".into(), json!({}))
            }
            Some((_, tag)) => match tags.get(tag) {
                Some(digest) => (
                    format!("200 OK\r\ndocker-content-digest: {digest}"),
                    json!({}),
                ),
                None => ("404 -".to_owned(), not_found),
            },
            None => {
                let tags: Vec<&str> = tags.into_keys().collect();
                let body = json!({"metadata": {}, "items": self.nodes, "name": "os", "tags": tags});
                ("200 OK".to_owned(), body)
            }
        };
        (head, body.to_string())
    }

    async fn plan(&self, upgrade: &Operation) -> anyhow::Result<Plan> {
        let world = self.clone();
        let respond = move |_: &str, request: &str| world.respond(request);
        let address = testing::serve(respond.clone()).await;
        let flags = LatestFlags {
            latest: true,
            registry: Some(format!("http://{address}/kairos")),
            ca_file: None,
            signed_by: self.signed_by.clone(),
        };
        let connection = testing::connection_to(PERMISSIONS, respond).await;
        let selector = json!({"matchExpressions": [{"key": "other", "operator": "DoesNotExist"}]});
        let note = |line: &str| self.notes.lock().unwrap().push_str(line);
        plan(
            &connection,
            &flags,
            upgrade,
            self.build,
            &selector,
            &note,
            at(self.seconds),
        )
        .await
    }

    /// Returns the action of `--latest`, followed by what it prints.
    async fn outcome(&self, upgrade: &Operation) -> String {
        let plan = match self.plan(upgrade).await {
            Ok(plan) => plan,
            Err(error) => return format!("fail {error:#}"),
        };
        let action = match plan.action {
            Action::Set(image) => format!("set {image}"),
            Action::Resume(image) => format!("resume {image}"),
            Action::Keep => "keep".to_owned(),
            Action::Retry => "retry".to_owned(),
            Action::Pause => "pause".to_owned(),
        };
        let errors = plan.errors.iter().map(|error| format!("error: {error}"));
        let parts: Vec<String> = [action]
            .into_iter()
            .chain(plan.reasons)
            .chain(errors)
            .collect();
        parts.join(" ")
    }

    /// Stores the record of a run in the upgrade, together with its image and its pause.
    async fn apply(&self, upgrade: &mut Operation) {
        let plan = self.plan(upgrade).await.unwrap();
        upgrade.metadata.annotations = serde_json::from_value(plan.record.annotations()).unwrap();
        upgrade.spec =
            json!({"image": plan.record.image, "paused": plan.action == Action::Pause}).into();
    }
}

async fn outcome(upgrade: &Operation, nodes: &[Node], releases: &str) -> String {
    let world = World::kairos(nodes, releases).approving("4.7.0");
    world.outcome(upgrade).await
}

#[track_caller]
fn check(outcome: &str, verb: &str, part: &str) {
    assert!(
        outcome.starts_with(verb) && outcome.contains(part),
        "expected {verb} {part}: {outcome}"
    );
}

/// If updates would stop until an administrator chooses an image, `--latest` fails.
#[tokio::test]
async fn picks_newest_untried_release_of_series() {
    let failed = format!("quay.io/kairos/hadron:{}@sha256:bad", tag("4.8.0/1.36.5"));
    // With another name, every release counts as approved.
    let image = |versions| image(versions).replace("hadron", "own");
    let upgrade = completed(&image("4.7.0/1.36.5"), &[&failed]);
    let nodes = [hadron("a", "4.3.0/1.35.8"), Node::default()];
    for (releases, expected) in [
        (
            "4.9.0/1.36.6 4.10.0/1.36.10 4.10.0/1.37.3 5.0.0/1.36.11",
            "4.10.0/1.36.10",
        ),
        ("4.7.0/1.36.6", "4.7.0/1.36.6"),
        ("4.7.1/1.36.5 4.8.0/1.36.5 4.9.0/1.36.4", "4.7.1/1.36.5"),
    ] {
        assert_eq!(
            outcome(&upgrade, &nodes, releases).await,
            format!("set {}", image(expected))
        );
    }
    for (releases, verb, part) in [
        ("4.6.0/1.36.9 4.7.0/1.36.5 4.7.0/1.37.2", "keep", "no newer"),
        ("4.7.0/1.36.5 4.9.0-rc1/1.36.5", "keep", "no newer"),
        // The nodes run a maintenance release, whose Kubernetes is newer than that of 4.9.0.
        ("4.7.0/1.36.5 4.9.0/1.36.4", "keep", "no newer"),
        ("4.7.0/1.36.5 4.9.0/1.36.4 4.9.0/1.37.2", "keep", "no newer"),
        ("4.7.0/1.36.5 4.9.0/1.35.9", "keep", "no newer"),
        ("4.8.0/1.36.5 4.8.0/1.37.2", "keep", "tried before"),
        ("4.8.0/1.36.5 4.9.0/1.37.2", "fail", "v4.9.0-k3s-v1.37.2"),
        ("4.7.0/1.36.5 5.0.0/1.36.5", "fail", "v5.0.0"),
        (
            "4.8.0/1.37.9 4.9.0/1.38.2 4.9.0/1.39.1",
            "fail",
            "v4.8.0-k3s-v1.37.9",
        ),
        ("", "fail", "has no release"),
    ] {
        check(&outcome(&upgrade, &nodes, releases).await, verb, part);
    }
}

#[tokio::test]
async fn release_must_fit_every_selected_node() {
    let upgrade = completed(&image("4.6.0/1.36.5"), &[]);
    let mut arm = hadron("b", "4.6.0/1.36.5");
    arm.labels_mut()
        .insert("kairos.io/arch".into(), "arm64".into());
    let mut unselected = arm.clone();
    unselected
        .labels_mut()
        .insert("other".into(), String::new());
    for (second, verb, part) in [
        (arm, "fail", "b: hadron standard-arm64-generic k3s"),
        (unselected, "set", "v4.7.0"),
        (hadron("b", "4.7.0/1.36.5"), "set", "v4.7.0"),
        (hadron("b", "4.8.0/1.36.5"), "fail", "would downgrade b"),
        (hadron("b", "4.6.0/1.37.1"), "fail", "would downgrade b"),
    ] {
        let nodes = [hadron("a", "4.6.0/1.36.5"), second];
        check(&outcome(&upgrade, &nodes, "4.7.0/1.36.5").await, verb, part);
    }
    check(
        &outcome(&upgrade, &[Node::default()], "").await,
        "fail",
        "node-labeller",
    );
}

#[tokio::test]
async fn end_of_kairos_3_images_fails() {
    let last = "24.04-standard-amd64-generic-v3.7.2-k3s-v1.33.7-k3s3";
    let mut world = World::new(last);
    world.nodes = vec![node("a", ["ubuntu", "24.04"], "v3.4.2", "v1.33.1-k3s1")];
    world.signed_by = Some("none".to_owned());
    for (current, verb, part) in [
        (
            "24.04-standard-amd64-generic-v3.4.2-k3sv1.33.1-k3s1",
            "set",
            last,
        ),
        (last, "fail", "only Hadron"),
    ] {
        let upgrade = completed(&format!("quay.io/kairos/ubuntu:{current}"), &[]);
        check(&world.outcome(&upgrade).await, verb, part);
    }
}

#[tokio::test]
async fn image_reference_decides_what_is_followed() {
    let nodes = [hadron("a", "4.6.0/1.36.5")];
    let pinned = format!("{}@sha256:old", image("4.6.0/1.36.5"));
    let next = format!("{0}@sha256:{0}", tag("4.7.0/1.36.5"));
    for (image, verb, part) in [
        ("os:stable", "set", " os:stable@sha256:new"),
        ("os:stable@sha256:old", "set", " os:stable@sha256:new"),
        ("os:core-amd64", "set", " os:core-amd64@sha256:new"),
        ("os:stable@sha256:new", "keep", "is still"),
        ("example.com:5000/os", "fail", "no tag"),
        ("os@sha256:old", "fail", "no tag"),
        (&pinned, "set", &next),
        (
            "os:v0.5.1-core-amd64-generic-v4.6.0",
            "set",
            "v0.6.3-core-amd64-generic-v4.99.0",
        ),
        (
            &image("4.6.0/1.36.5").replace("amd64", "arm64"),
            "fail",
            "not a release",
        ),
    ] {
        check(
            &outcome(&completed(image, &[]), &nodes, "4.7.0/1.36.5").await,
            verb,
            part,
        );
    }
}

#[tokio::test]
async fn known_digest_is_not_set() {
    for (status, part) in [
        (
            "image: {name: 'os:stable', digest: 'sha256:new'}",
            "is still",
        ),
        (
            "history: [{image: 'os:1', digest: 'sha256:new', result: Installed}]",
            "tried before",
        ),
        (
            "history: [{image: 'os:1@sha256:new', result: Failed}]",
            "tried before",
        ),
    ] {
        let upgrade = upgrade("Completed", "os:stable", status);
        check(&World::new("stable").outcome(&upgrade).await, "keep", part);
    }
}

/// The pause stops all further updates, so an unattended run has to report it.
#[tokio::test]
async fn pause_during_rollout_fails() {
    for (state, verb, part) in [("Completed", "fail", "resume"), ("Waiting", "set", DIGEST)] {
        let mut upgrade = operation("Running", &[("a".to_owned(), testing::node(state, ""))]);
        upgrade.spec = json!({"image": "os:stable", "paused": true}).into();
        check(&outcome(&upgrade, &[], "").await, verb, part);
    }
}

/// The history is lost, so the newest image may have failed before.
#[tokio::test]
async fn restored_upgrade_gets_no_image() {
    let mut upgrade = completed("os:stable", &[]);
    let conditions = json!([{"type": "Complete", "status": "True", "message": "",
        "reason": "Restored", "lastTransitionTime": "2026-01-01T00:00:00Z"}]);
    upgrade.status.conditions = serde_json::from_value(conditions).unwrap();
    check(&outcome(&upgrade, &[], "").await, "fail", "restored");
}

#[tokio::test]
async fn failed_or_started_upgrade_is_unchanged() {
    let entry = |state| testing::node(state, "");
    let mut skipped = entry("Completed");
    skipped.reason = Some(NodeReason::Skipped);
    for (phase, entry, verb, part) in [
        ("Failed", entry("Failed"), "fail", "has failed"),
        ("Running", entry("Draining"), "keep", "has started"),
        ("Running", entry("Completed"), "keep", "has started"),
        ("Running", entry("Failed"), "keep", "has started"),
        ("Running", entry("Waiting"), "set", DIGEST),
        ("Running", skipped, "set", DIGEST),
        ("Completed", entry("Completed"), "set", DIGEST),
    ] {
        let mut upgrade = operation(phase, &[("a".to_owned(), entry)]);
        upgrade.spec = json!({"image": "os:stable"}).into();
        check(&outcome(&upgrade, &[], "").await, verb, part);
        upgrade.status.observed_generation = Some(1);
        upgrade.metadata.generation = Some(2);
        check(&outcome(&upgrade, &[], "").await, "fail", "not current");
    }
}

#[tokio::test]
async fn conflict_is_retried_only_while_unchanged() {
    for (generation, phase, state, is_patched) in [
        (1, "Running", "Waiting", true),
        (2, "Running", "Waiting", false),
        (1, "Running", "Draining", false),
        (1, "Failed", "Failed", false),
    ] {
        let mut read = operation("Pending", &[]);
        read.metadata =
            serde_saphyr::from_str("{name: a, generation: 1, resourceVersion: old}").unwrap();
        let current = json!({
            "metadata": {"name": "a", "generation": generation, "resourceVersion": "new",
                "annotations": {"operator.kairos.io/finished": "{}"}},
            "status": {"phase": phase, "nodeStatuses": {"a": testing::node(state, "")}},
        });
        let connection = testing::connection_to(PERMISSIONS, move |_, request| {
            if request.contains(r#""resourceVersion":"old""#) {
                let conflict = json!({"code": 409, "reason": "Conflict"});
                return ("409 -".to_owned(), conflict.to_string());
            }
            ("200 OK".to_owned(), current.to_string())
        })
        .await;
        let result = patch_unless_changed(&connection, &read, json!({})).await;
        assert_eq!(
            result.is_ok(),
            is_patched,
            "{generation} {state}: {result:?}"
        );
    }
}

#[tokio::test]
async fn build_follows_same_rules_without_registry() {
    let world = World {
        build: Some("os:stable@sha256:built"),
        broken: Some("/v2/"),
        ..World::default()
    };
    let old = "os:stable@sha256:old";
    let started = "nodeStatuses: {a: {phase: Running}}";
    let failed = "nodeStatuses: {a: {phase: Failed, state: Unverified}}";
    let rolled_back = format!("{failed}\nrollback: {{nodes: {{a: {{phase: Completed}}}}}}");
    let tried = "history: [{image: 'os:stable', digest: 'sha256:built', result: Installed}]";
    for (phase, image, status, verb, part) in [
        ("Completed", old, "{}", "set", "os:stable@sha256:built"),
        (
            "Completed",
            "os:stable@sha256:built",
            "{}",
            "keep",
            "is still",
        ),
        ("Completed", old, tried, "keep", "tried before"),
        (
            "Pending",
            old,
            tried,
            "set os:stable@sha256:built",
            "withdrawn",
        ),
        ("Running", old, started, "keep", "has started"),
        ("Failed", old, failed, "fail", "has failed"),
        ("Failed", old, &rolled_back, "set", "sha256:built"),
        ("Completed", "other:stable", "{}", "fail", "once by hand"),
        (
            "Completed",
            "docker.io/library/os:stable",
            "{}",
            "set",
            "sha256:built",
        ),
    ] {
        check(
            &world.outcome(&upgrade(phase, image, status)).await,
            verb,
            part,
        );
    }
}

mod own_images {
    use super::*;

    #[tokio::test]
    async fn highest_tag_with_same_pattern_is_taken() {
        let factory = "24.04-standard-amd64-generic-v";
        for (prefix, current, tags, expected) in [
            (
                "",
                "1.4.2",
                "1.4.3 1.10.0 1.9.0 2.0.0 1.11.0-rc1 1.12.0-gpu 1.13",
                "1.10.0",
            ),
            (
                "v",
                "0.1.0",
                "0.2.0 0.3.0-beta.1 0.2.0-1-gabc1234 1.0.0",
                "0.2.0",
            ),
            ("", "2026.07.2", "2026.12.1 2027.01.0", "2027.01.0"),
            ("", "1.4.2-gpu", "1.4.3-gpu 1.4.4", "1.4.3-gpu"),
            ("", "1.5.0-rc1", "1.5.0-rc2 1.5.0", "1.5.0"),
            (
                "v4.7.",
                "0-k3s-v1.34.8",
                "0-k3s-v1.34.10 1-k3s-v1.35.1 2-k3s-v1.34.7",
                "0-k3s-v1.34.10",
            ),
            ("v1.", "34.8-k3s1", "34.8-k3s2 35.1-k3s1", "34.8-k3s2"),
            (
                factory,
                "1.0.0",
                "1.1.0 1.2.0-uki 1.1.0-3-g94fe1d98",
                "1.1.0",
            ),
            (factory, "1.0.0-uki", "1.1.0-uki 1.2.0", "1.1.0-uki"),
            // The nodes have no labels with which to compare this tag.
            (
                factory,
                "1.0.0-k3s-v1.34.8-k3s1",
                "1.1.0-k3s-v1.34.9-k3s1",
                "1.1.0-k3s-v1.34.9-k3s1",
            ),
        ] {
            let tags: Vec<String> = tags
                .split(' ')
                .map(|tag| format!("{prefix}{tag}"))
                .collect();
            let upgrade = completed(&format!("os:{prefix}{current}"), &[]);
            let outcome = World::new(&tags.join(" ")).outcome(&upgrade).await;
            assert_eq!(outcome, format!("set os:{prefix}{expected}"));
        }
    }

    #[tokio::test]
    async fn end_of_updates_fails_without_naming_kairos() {
        for (current, tags, verb, part) in [
            (
                "1.4.2",
                "1.4.2 1.4.1 1.5.0-rc1 2.0.0-gpu",
                "keep",
                "no newer release of version 1",
            ),
            (
                "1.4.2",
                "1.4.2 2.0.0 2.1.0 3.0.0",
                "fail",
                "there is os:2.1.0.",
            ),
            (
                "1.4.2-k3s-1.34.8",
                "1.4.2-k3s-1.34.8 1.4.2-k3s-1.35.1",
                "keep",
                "no newer",
            ),
            (
                "1.4.2-k3s-1.34.8",
                "1.4.3-k3s-1.35.1",
                "fail",
                "os:1.4.3-k3s-1.35.1",
            ),
            (
                "1.4.2-cuda12.1",
                "1.4.2-cuda12.1 1.4.3-cuda12.2",
                "fail",
                "os:1.4.3-cuda12.2",
            ),
            (
                "v1.2.0-1-gabc1234",
                "v1.2.0-2-gdef5678",
                "fail",
                "Push a tag such as 1.4.2",
            ),
            ("1.4.2", "other", "fail", "has no release like 1.4.2"),
            ("stable", "other", "fail", "has no tag stable"),
        ] {
            let upgrade = completed(&format!("os:{current}"), &[]);
            let outcome = World::new(tags).outcome(&upgrade).await;
            check(&outcome, verb, part);
            assert!(
                !outcome.contains("Kairos") && !outcome.contains("images"),
                "{outcome}"
            );
        }
    }

    #[tokio::test]
    async fn only_administrator_changes_minor_version() {
        let unchanged = "nodeStatuses: {a: {phase: Failed, state: Unchanged}}";
        for (phase, status, tag, tags, expected) in [
            ("Completed", "{}", "1.4.2", "1.4.3", true),
            ("Completed", "{}", "stable", "stable", true),
            (
                "Completed",
                "{}",
                "1.4.2-k3s-1.37.0",
                "1.4.3-k3s-1.37.0",
                true,
            ),
            ("Pending", "{}", "1.4.2", "1.4.3", true),
            // The administrator's image waits for its window, or is retried.
            (
                "Pending",
                "{}",
                "1.4.2-k3s-1.37.0",
                "1.4.3-k3s-1.37.0",
                false,
            ),
            ("Failed", unchanged, "1.4.2", "1.4.2", false),
        ] {
            let keeps = |upgrade: &Operation| {
                api_types::nodeopupgrade::keeps_kubernetes_minor(&upgrade.metadata, upgrade.image())
            };
            let mut upgrade = upgrade(phase, &format!("os:{tag}"), status);
            let world = World::new(tags).after(DAY);
            // The second run must not lose what the first one has recorded.
            for _ in 0..2 {
                world.apply(&mut upgrade).await;
                assert_eq!(keeps(&upgrade), expected, "{phase} {tag}");
            }
            upgrade.spec.image = "os:by-hand".into();
            assert!(!keeps(&upgrade));
        }
    }

    /// No later tag has the pattern of the current one, so a success would hide the end of updates.
    #[tokio::test]
    async fn changed_pattern_fails_instead_of_waiting_forever() {
        let mut outcomes = Vec::new();
        for (current, next, verb) in [
            ("1.4.2-fedora-41", "1.4.3-fedora-42", "fail"),
            ("1.4.2-el9", "1.4.3-el10", "fail"),
            ("1.4.2-ls123", "1.4.3-ls124", "fail"),
            ("1.4.2-dev.3", "1.4.3-dev.1", "fail"),
            ("1.4.2", "v1.4.3", "fail"),
            ("build-17", "build-18", "fail"),
            ("main-build.17", "main-build.18", "fail"),
            // These are other variants, which may be published first.
            ("1.4.2-rpi4", "1.4.3-rpi5", "keep"),
            ("1.4.2-armv6", "1.4.3-armv7", "keep"),
            ("1.4.2-k3s", "1.4.3-k0s", "keep"),
            ("1.4.2-fedora-41", "1.4.2-fedora-42", "keep"),
        ] {
            let world = World::new(&format!("{current}={DIGEST} {next}"));
            let upgrade = completed(&format!("os:{current}@{DIGEST}"), &[]);
            outcomes.push((verb, world.outcome(&upgrade).await));
        }
        outcomes.retain(|(verb, outcome)| !outcome.starts_with(verb));
        assert!(outcomes.is_empty(), "{outcomes:#?}");
    }

    #[tokio::test]
    async fn rebuild_under_same_version_is_taken() {
        for (status, verb, part) in [
            (
                "image: {name: 'os:1.4.2', digest: 'sha256:old'}",
                "set",
                "os:1.4.2@sha256:new",
            ),
            (
                "image: {name: 'os:1.4.2@sha256:new', digest: 'sha256:new'}",
                "keep",
                "no newer",
            ),
            (
                "image: {name: 'os:1.4.2', source: Node}",
                "keep",
                "no newer",
            ),
        ] {
            let upgrade = upgrade("Completed", "os:1.4.2", status);
            check(
                &World::new("1.4.2=sha256:new").outcome(&upgrade).await,
                verb,
                part,
            );
        }
    }

    #[tokio::test]
    async fn output_says_how_tag_was_read() {
        for (tag, expected) in [
            (
                "1.4",
                "The tag 1.4 has no version X.Y.Z. Following its digest.os:1.4 needs no signature.",
            ),
            (
                "v1.4.2-k3s-v1.34.8-gpu",
                "The tag v1.4.2-k3s-v1.34.8-gpu is read as version 1.4.2 with Kubernetes 1.34.8. \
                 Following tags like v{version}-k3s-v{kubernetes}-gpu, within version 1 with \
                 Kubernetes 1.34.",
            ),
        ] {
            let world = World::new(tag);
            world.outcome(&completed(&format!("os:{tag}"), &[])).await;
            assert_eq!(*world.notes.lock().unwrap(), expected);
        }
    }
}

mod known_digests {
    use super::*;

    const HISTORY: &str = "history: [\
        {image: 'os:1.0.1', digest: 'sha256:1.0.1', result: Installed}, \
        {image: 'os:1.0.0', digest: 'sha256:1.0.0', result: Installed}]";

    #[tokio::test]
    async fn higher_tag_neither_downgrades_nor_hides_release() {
        for image in ["os:1.0.1", "os:1.0.1@sha256:1.0.1"] {
            let upgrade = upgrade("Completed", image, HISTORY);
            for (tags, action, fails) in [
                ("1.99.0=sha256:1.0.0", "keep", true),
                ("1.99.0=sha256:1.0.0 1.0.2", "set os:1.0.2", true),
                ("1.99.0=sha256:1.0.1", "keep", false),
                ("1.99.0=sha256:1.0.1 1.0.2", "set os:1.0.2", false),
                (
                    "1.100.0=sha256:1.0.1 1.99.0=sha256:1.0.0 1.0.2",
                    "set os:1.0.2",
                    true,
                ),
                (
                    "1.99.0=sha256:1.0.0 1.0.1=sha256:b",
                    "set os:1.0.1@sha256:b",
                    true,
                ),
            ] {
                let outcome = World::new(&format!("1.0.1 {tags}")).outcome(&upgrade).await;
                check(
                    &outcome,
                    action,
                    if fails { "error: os:1.99.0" } else { "" },
                );
                assert_eq!(outcome.contains("error"), fails, "{outcome}");
            }
        }
    }

    #[tokio::test]
    async fn earlier_image_is_not_recommended_as_next_series() {
        let upgrade = upgrade("Completed", "os:1.0.1", HISTORY);
        let outcome = World::new("1.0.1 2.0.0=sha256:1.0.0")
            .outcome(&upgrade)
            .await;
        check(
            &outcome,
            "keep",
            "os:2.0.0 is a higher tag on an earlier image",
        );
    }

    #[tokio::test]
    async fn unresolved_tag_is_compared_in_registry() {
        let waiting = upgrade("Pending", "os:1.0.2", HISTORY);
        let outcome = World::new("1.0.2 1.99.0=sha256:1.0.2")
            .outcome(&waiting)
            .await;
        check(&outcome, "keep", "no newer");
    }

    #[tokio::test]
    async fn flood_of_tags_hides_no_release() {
        let mut world = World::new("1.0.1 1.0.2");
        world
            .tags
            .extend((0..=100).map(|patch| format!("1.99.{patch}=sha256:1.0.1")));
        let upgrade = upgrade("Completed", "os:1.0.1", HISTORY);
        check(&world.outcome(&upgrade).await, "set", "os:1.0.2");
    }
}

mod approval {
    use super::*;

    #[tokio::test]
    async fn only_approved_release_is_taken() {
        let nodes = [hadron("a", "4.5.0/1.36.5")];
        let releases = "4.5.0/1.36.5 4.5.1/1.36.5 4.6.0/1.36.5 4.7.0/1.37.2";
        for suffix in ["", "-uki"] {
            let upgrade = completed(&(image("4.5.0/1.36.5") + suffix), &[]);
            for (approved, verb, part) in [
                ("4.5.0", "keep", "not the release that Kairos has approved"),
                ("4.5.1", "set", "v4.5.1-k3s"),
                ("4.7.0", "fail", "v4.7.0-k3s-v1.37.2"),
                // The mirror lacks that release, or its kairos-init is from another numbering.
                ("4.8.0", "fail", "Mirror the images of v4.8.0"),
                ("0.18.0", "fail", "Mirror quay.io/kairos/kairos-init:latest"),
            ] {
                let world = World::kairos(&nodes, releases).approving(approved);
                check(&world.outcome(&upgrade).await, verb, part);
            }
        }
    }

    #[tokio::test]
    async fn mirror_without_approval_fails_at_new_release() {
        let nodes = [hadron("a", "4.5.0/1.36.5")];
        let upgrade = completed(&image("4.5.0/1.36.5"), &[]);
        let advice = "Mirror quay.io/kairos/kairos-init:latest";
        for (init_tags, releases, verb, part) in [
            ("", "4.5.0/1.36.5 4.6.0/1.36.5", "fail", advice),
            ("v4.6.0=1", "4.5.0/1.36.5 4.6.0/1.36.5", "fail", advice),
            ("latest=1", "4.5.0/1.36.5 4.6.0/1.36.5", "fail", advice),
            ("", "4.5.0/1.36.5", "keep", "no newer"),
        ] {
            let mut world = World::kairos(&nodes, releases);
            world.init_tags = World::new(init_tags).tags;
            check(&world.outcome(&upgrade).await, verb, part);
        }
    }

    #[tokio::test]
    async fn official_repository_requires_approved_release() {
        let nodes = [hadron("a", "4.5.0/1.36.5")];
        let current = format!("quay.io/kairos/hadron:{}", tag("4.5.0/1.36.5"));
        let upgrade = completed(&current, &[]);
        for (init_tags, verb, part) in [
            ("v4.5.1=1 v4.6.0=2 latest=1", "set", "v4.5.1-k3s"),
            ("v4.5.0=1 v4.6.0=2 latest=1", "keep", "not the release"),
            // The approved release has no image for these nodes, or is from another numbering.
            ("v4.6.0=1 v4.8.0=2 latest=2", "keep", "not the release"),
            ("v0.18.0=1 v4.6.0=2 latest=1", "keep", "not the release"),
            ("v4.6.0=1 latest=2", "fail", "has the digest of latest"),
            ("v4.6.0=1", "fail", "that Kairos has approved"),
            ("", "fail", "that Kairos has approved"),
        ] {
            let mut world = World::kairos(&nodes, "4.5.0/1.36.5 4.5.1/1.36.5 4.6.0/1.36.5");
            world.init_tags = World::new(init_tags).tags;
            let served = world.clone();
            let respond = move |_: &str, request: &str| served.respond(request);
            let address = testing::serve(respond.clone()).await;
            let connection = testing::connection_to(PERMISSIONS, respond).await;
            let flags = LatestFlags {
                latest: true,
                registry: None,
                ca_file: None,
                signed_by: Some("none".to_owned()),
            };
            let note = |line: &str| assert!(!line.contains("warning"), "{line}");
            let mut source = Source::new(&flags, &upgrade, Stage::Completed, &note).unwrap();
            source.registry = source.registry.served_at(&address);
            let lookup = source.look_up(&connection, &json!({})).await;
            let outcome = match lookup.map(|lookup| lookup.offer) {
                Ok(Offer::Newer(image)) => format!("set {image}"),
                Ok(other) => format!("keep {other:?}"),
                Err(error) => format!("fail {error:#}"),
            };
            check(&outcome, verb, part);
        }
    }

    #[tokio::test]
    async fn registry_error_approves_nothing() {
        let nodes = [hadron("a", "4.5.0/1.36.5")];
        let mut world = World::kairos(&nodes, "4.6.0/1.36.5").approving("4.6.0");
        world.broken = Some("kairos-init");
        let outcome = world.outcome(&completed(&image("4.5.0/1.36.5"), &[])).await;
        check(&outcome, "fail", "that Kairos has approved");
    }
}

mod withdrawal {
    use super::*;

    const INSTALLED: &str =
        "history: [{image: 'os:1.0.0', digest: 'sha256:1.0.0', result: Installed}]";
    const AFTER_FAILURE: &str = "history: [{image: 'os:1.0.1', result: Failed}, \
                                 {image: 'os:1.0.0', result: Installed}]";

    #[tokio::test]
    async fn deleted_tag_returns_to_preceding_image() {
        let waiting = upgrade("Running", "os:1.1.0", INSTALLED);
        for (tags, verb, part) in [
            ("1.0.0", "set os:1.0.0 ", "os:1.1.0 was withdrawn"),
            ("1.0.0 2.0.0", "set os:1.0.0 ", "was withdrawn"),
            (
                "1.0.0=sha256:rebuilt",
                "set os:1.0.0@sha256:1.0.0 ",
                "was withdrawn",
            ),
            ("1.0.0 1.1.1", "set os:1.1.1", ""),
            ("1.0.0 1.1.0", "keep", "no newer"),
        ] {
            check(&World::new(tags).outcome(&waiting).await, verb, part);
        }
    }

    #[tokio::test]
    async fn registry_error_is_no_withdrawal() {
        for image in ["os:1.1.0", "os:stable@sha256:next"] {
            let waiting = upgrade("Running", image, INSTALLED);
            for (tags, broken) in [
                ("1.0.0", Some("/tags/")),
                ("1.0.0", Some("/manifests/")),
                ("", None),
            ] {
                let mut world = World::new(tags);
                world.broken = broken;
                check(&world.outcome(&waiting).await, "fail", "");
            }
        }
    }

    #[tokio::test]
    async fn tag_that_moves_back_withdraws_waiting_image() {
        let history = "history: [{image: 'os:stable', digest: 'sha256:new', result: NothingToDo}, \
                       {image: 'os:stable@sha256:old', result: Installed}]";
        for (phase, digest, tags, verb, part) in [
            (
                "Pending",
                "withdrawn",
                "stable",
                "set os:stable ",
                "was withdrawn",
            ),
            (
                "Pending",
                "withdrawn",
                "stable=sha256:old",
                "set os:stable@sha256:new ",
                "",
            ),
            (
                "Pending",
                "withdrawn",
                "other",
                "set os:stable@sha256:new ",
                "was withdrawn",
            ),
            ("Completed", "withdrawn", "stable", "keep", "tried before"),
            // An administrator is returning to that digest on purpose.
            ("Running", "old", "stable", "keep", "tried before"),
        ] {
            let upgrade = upgrade(phase, &format!("os:stable@sha256:{digest}"), history);
            check(&World::new(tags).outcome(&upgrade).await, verb, part);
        }
    }

    #[tokio::test]
    async fn pause_after_failure_lasts_until_next_release() {
        let mut waiting = upgrade("Running", "os:1.1.0", AFTER_FAILURE);
        let withdrawn = World::new("1.0.0 1.0.1");
        check(
            &withdrawn.outcome(&waiting).await,
            "pause",
            "error: os:1.1.0 was withdrawn",
        );
        withdrawn.apply(&mut waiting).await;
        check(
            &withdrawn.outcome(&waiting).await,
            "keep",
            "error: os:1.1.0 was withdrawn",
        );
        for next in ["1.1.0", "1.1.1"] {
            check(&World::new(next).outcome(&waiting).await, "resume", next);
        }
        // The pause of an administrator stays.
        waiting.metadata.annotations = None;
        check(
            &withdrawn.outcome(&waiting).await,
            "keep",
            "error: os:1.1.0 was withdrawn",
        );
        check(&World::new("1.1.1").outcome(&waiting).await, "set", "1.1.1");
    }

    #[tokio::test]
    async fn withdrawn_image_is_never_retried() {
        let history = "history: [{image: 'os:1.1.0', result: Failed}, \
                       {image: 'os:1.0.0', result: Installed}]";
        for (other, verb, part) in [
            ("{phase: Pending}", "set os:1.0.0 ", "was withdrawn"),
            ("{phase: Completed}", "keep", "is not retried"),
        ] {
            let nodes = format!("{{a: {other}, b: {{phase: Failed, state: NotStarted}}}}");
            let failed = upgrade(
                "Failed",
                "os:1.1.0",
                &format!("{history}\nnodeStatuses: {nodes}"),
            );
            check(
                &World::new("1.0.0").after(DAY).outcome(&failed).await,
                verb,
                part,
            );
        }
    }

    #[tokio::test]
    async fn release_replaced_by_hand_stays_out() {
        let mut upgrade = upgrade("Completed", "os:1.0.0", INSTALLED);
        let world = World::new("1.0.0 1.1.0");
        world.apply(&mut upgrade).await;
        upgrade.spec.image = "os:1.0.0".into();
        check(
            &world.outcome(&upgrade).await,
            "keep",
            "os:1.1.0 was tried before",
        );
    }
}

mod failures {
    use super::*;

    const UNCHANGED: &str = "nodeStatuses: {a: {phase: Completed}, \
                             b: {phase: Failed, reason: DrainTimedOut, state: Unchanged}}";
    const ROLLED_BACK: &str = "nodeStatuses: {a: {phase: Failed, state: Unverified}, \
                               b: {phase: Failed, state: NotStarted}}\n\
                               rollback: {nodes: {a: {phase: Completed}}}";

    #[tokio::test]
    async fn unchanged_nodes_go_on_after_one_day() {
        let failed = upgrade("Failed", "os:1.0.0", UNCHANGED);
        for (tags, seconds, verb, part) in [
            ("1.0.0", DAY - 60, "keep", "due in 1m0s"),
            ("1.0.0 1.1.0", DAY - 60, "keep", "due in 1m0s"),
            ("1.0.0", DAY, "retry", ""),
            ("1.0.0 1.1.0", DAY, "set", "os:1.1.0"),
        ] {
            let outcome = World::new(tags).after(seconds).outcome(&failed).await;
            check(&outcome, verb, part);
            assert!(!outcome.contains("error"), "{outcome}");
        }
    }

    #[tokio::test]
    async fn other_failures_need_administrator() {
        let failed_with = |reason: &str| {
            format!(
                "conditions: [{{type: Failed, status: 'True', reason: {reason}, message: m, \
                 lastTransitionTime: 2026-01-01T00:00:00Z}}]"
            )
        };
        let world = World::new("1.0.0 1.1.0").after(DAY);
        for status in [
            UNCHANGED.replace("Unchanged", "Changed"),
            ROLLED_BACK.replace("NotStarted", "Down"),
            format!("{UNCHANGED}\ncoveredBy: default/later"),
            format!("{UNCHANGED}\nrecovery: {{nodes: {{a: {{phase: Failed}}}}}}"),
            format!("{UNCHANGED}\n{}", failed_with("NodeOpDeleted")),
            failed_with("NodeOpNameTaken"),
        ] {
            let failed = upgrade("Failed", "os:1.0.0", &status);
            check(&world.outcome(&failed).await, "fail", "has failed");
        }
        let mut failed = upgrade("Failed", "os:1.0.0", &failed_with("BeforeFirstNodeFailed"));
        check(&world.outcome(&failed).await, "set", "os:1.1.0");
        failed.spec.paused = true;
        check(&world.outcome(&failed).await, "fail", "resume");
    }

    #[tokio::test]
    async fn degraded_cluster_gets_newer_image_but_no_retry() {
        let degraded = "conditions: [{type: Failed, status: 'True', reason: ClusterDegraded, \
            message: m, lastTransitionTime: 2026-01-01T00:00:00Z}]";
        for status in [degraded.to_owned(), format!("{UNCHANGED}\n{degraded}")] {
            let stopped = upgrade("Failed", "os:1.0.0", &status);
            let outcome = World::new("1.0.0").after(7 * DAY).outcome(&stopped).await;
            check(&outcome, "keep", "error: os:1.0.0 has stopped");
            let outcome = World::new("1.0.1").outcome(&stopped).await;
            check(&outcome, "set", "os:1.0.1");
        }
    }

    #[tokio::test]
    async fn stalled_upgrade_gets_newer_image_but_no_retry() {
        let status = "nodeStatuses: {a: {phase: Completed}}\nconditions: [{type: Progressing, \
            status: 'False', reason: ClusterDegraded, message: m, \
            lastTransitionTime: 2026-01-01T00:00:00Z}]";
        let stalled = upgrade("Running", "os:1.0.0", status);
        let outcome = World::new("1.0.0").outcome(&stalled).await;
        check(&outcome, "keep", "error: os:1.0.0 has stalled");
        let outcome = World::new("1.0.1").outcome(&stalled).await;
        check(&outcome, "set", "os:1.0.1");
    }

    #[tokio::test]
    async fn third_failure_fails_runs_until_success() {
        let mut upgrade = upgrade("Failed", "os:1.0.0", UNCHANGED);
        let world = World::new("1.0.0").after(DAY);
        for _ in 0..2 {
            assert!(!world.outcome(&upgrade).await.contains("error"));
            world.apply(&mut upgrade).await;
        }
        check(&world.outcome(&upgrade).await, "retry", "error: 3 attempts");
        world.apply(&mut upgrade).await;
        upgrade.status.phase = Some(UpgradePhase::Running);
        check(&world.outcome(&upgrade).await, "keep", "error: 3 attempts");
        upgrade.status.phase = Some(UpgradePhase::Completed);
        assert!(!world.outcome(&upgrade).await.contains("error"));
        World::new("1.1.0").apply(&mut upgrade).await;
        assert_eq!(UpdateRecord::from_upgrade(&upgrade).failures, 0);
    }

    #[tokio::test]
    async fn unreadable_record_or_phase_sets_no_image() {
        let world = World::new("1.1.0");
        let mut completed = upgrade("Completed", "os:1.0.0", "{}");
        let record = (api_types::names::ANNOTATION_AUTO_UPDATE.into(), "{".into());
        completed.metadata.annotations = Some([record].into());
        for upgrade in [completed, upgrade("Later", "os:1.0.0", "{}")] {
            let outcome = world.outcome(&upgrade).await;
            assert!(outcome.contains("Nothing was changed"), "{outcome}");
        }
    }

    #[tokio::test]
    async fn rolled_back_image_waits_for_newer_one() {
        let failed = upgrade("Failed", "os:1.0.0", ROLLED_BACK);
        let outcome = World::new("1.0.0").after(7 * DAY).outcome(&failed).await;
        check(&outcome, "keep", "was rolled back");
        check(
            &World::new("1.0.1").outcome(&failed).await,
            "set",
            "os:1.0.1",
        );
    }

    /// Returns an upgrade whose completed node `c` has this entry in the rollback.
    fn with_follower(phase: &str, entry: &str) -> Operation {
        let status = format!(
            "nodeStatuses: {{a: {{phase: Failed, state: Unverified}}, c: {{phase: Completed}}}}\n\
             rollback: {{nodes: {{a: {{phase: Completed}}, c: {entry}}}}}\n\
             accepted: {{spec: '{{\"image\": \"os:1.0.0\"}}'}}"
        );
        upgrade(phase, "os:1.0.0", &status)
    }

    #[tokio::test]
    async fn followers_do_not_hold_back_fixed_image() {
        for (phase, entry) in [
            ("Running", "{phase: Pending}"),
            ("Failed", "{phase: Completed, reason: Skipped}"),
            ("Failed", "{phase: Failed, state: Unchanged}"),
        ] {
            let outcome = World::new("1.0.1")
                .outcome(&with_follower(phase, entry))
                .await;
            check(&outcome, "set", "os:1.0.1");
        }
        let down = with_follower("Failed", "{phase: Failed, state: Down}");
        assert!(World::new("1.0.1").plan(&down).await.is_err());
    }

    #[tokio::test]
    async fn fixed_image_that_waits_is_no_failure() {
        let mut upgrade = with_follower("Running", "{phase: Pending}");
        upgrade.spec.image = "os:1.0.1".into();
        let plan = World::new("1.0.1").plan(&upgrade).await.unwrap();
        assert_eq!((plan.action, plan.errors), (Action::Keep, Vec::new()));
    }

    #[tokio::test]
    async fn runs_fail_while_image_is_rolled_back() {
        for (first, tags, previous, fixed) in [
            ("os:1.0.0", "1.0.0=sha256:old 1.0.1", "os:1.0.0", "1.0.2"),
            (
                "os:stable",
                "stable",
                "os:stable@sha256:old",
                "stable=sha256:fixed",
            ),
        ] {
            let history =
                format!("history: [{{image: '{first}', digest: 'sha256:old', result: Installed}}]");
            let mut updated = upgrade("Completed", first, &history);
            let world = World::new(tags);
            world.apply(&mut updated).await;
            let status = format!("{ROLLED_BACK}\n{history}\nmessage: CAUSE. NEXT STEP.");
            updated.status = upgrade("Failed", first, &status).status;
            let outcome = world.outcome(&updated).await;
            let (_, error) = outcome.split_once("error: ").unwrap();
            check(error, updated.image(), "CAUSE. NEXT STEP.");
            assert!(error.ends_with(&format!(" {previous}.")), "{error}");
            assert_eq!(
                World::new(fixed).plan(&updated).await.unwrap().errors,
                [""; 0]
            );

            updated.spec.image = previous.into();
            for phase in ["Pending", "Completed"] {
                updated.status = upgrade(phase, previous, &history).status;
                let plan = world.plan(&updated).await.unwrap();
                assert_eq!((plan.action, plan.errors), (Action::Keep, Vec::new()));
            }
        }
    }

    #[tokio::test]
    async fn error_has_cause_and_way_past_fragile_workload() {
        let world = World::new("1.0.0");
        let vetoed = ROLLED_BACK.replace("Unverified", "Unverified, reason: DaemonSetNotReady");
        let failed = upgrade("Failed", "os:1.0.0", &vetoed);
        check(&world.outcome(&failed).await, "keep", "ignoreWorkloadsIn");
        let stranded = vetoed.replace("Completed", "Failed") + "\nmessage: CAUSE";
        let failed = upgrade("Failed", "os:1.0.0", &stranded);
        check(&world.outcome(&failed).await, "fail", "CAUSE");
    }

    #[tokio::test]
    async fn rolled_back_digest_outlives_history() {
        let history = "history: [{image: 'os:stable', digest: 'sha256:bad', result: Failed}]";
        let mut upgrade = upgrade("Failed", "os:stable", &format!("{ROLLED_BACK}\n{history}"));
        for push in 0..12 {
            World::new(&format!("stable=sha256:{push}"))
                .apply(&mut upgrade)
                .await;
            let entry = json!({"image": upgrade.image(), "result": "Installed"});
            let status = &mut upgrade.status;
            status
                .history
                .insert(0, serde_json::from_value(entry).unwrap());
            status.history.truncate(10);
            status.phase = Some(UpgradePhase::Completed);
            status.node_statuses = [("a".to_owned(), NodeStatus::default())].into();
        }
        let outcome = World::new("stable=sha256:bad").outcome(&upgrade).await;
        check(&outcome, "keep", "tried before");
    }
}

#[tokio::test]
async fn drifted_node_is_named_but_not_retried() {
    let mut world = World::new("1.0.0=sha256:a");
    world.nodes = vec![testing::detected_node("a", "passive", None)];
    let plan = world.plan(&testing::completed_upgrade()).await.unwrap();
    assert_eq!((plan.action, plan.errors.len()), (Action::Keep, 0));
    let expected = "a has booted another system since this upgrade. Unless that is intended, run \
        `kubectl kairos retry op";
    assert!(plan.reasons[1].starts_with(expected), "{:?}", plan.reasons);
}
