//! Upgrades three nodes that run the control plane and the chart: to an image whose controller
//! manager does not start, back, and to a good image. Clients write to every API server throughout.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

use api_types::nodeopupgrade::{NodeOpUpgrade, NodeOpUpgradeStatus, UpgradePhase};
use e2e::cluster::{Member, Members};
use e2e::images::{self, Upgrade};
use e2e::nodes::End;
use e2e::world::{has_finished, is_cordoned};
use e2e::{chart, plugin, progress, wait};
use futures::FutureExt as _;
use futures::future::{join_all, pending};
use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod};
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::{Value, json};
use tokio::time::sleep;

const NAMESPACE: &str = "default";
const INSTALLED: &str = "v3.5.0";
const BAD: &str = "v3.6.0";
const GOOD: &str = "v3.6.1";
/// Kubernetes 1.27 has removed this flag.
const REMOVED_FLAG: &str = "CONTROLLER_MANAGER_FLAG=pod-eviction-timeout=1m\n";
/// Ends an operation that hangs.
const OPERATION: Duration = Duration::from_mins(25);

/// A bad image stops at one member, and a good image reaches all members.
#[tokio::test(flavor = "multi_thread")]
async fn upgrades_keep_quorum() {
    let members = Members::start(&release(INSTALLED)).await.unwrap();
    progress("the members are Ready");
    chart::install(members.all[0].kubeconfig(), members.nodes.images(), &[])
        .await
        .unwrap();
    let writers: Vec<Writer<'_>> = members.all.iter().map(Writer::new).collect();
    for member in &members.all {
        member.node.stay_off_at_reboots().unwrap();
        wait_until_it_runs(member, INSTALLED).await;
    }
    tokio::select! {
        () = Box::pin(scenario(&members)) => {}
        () = check_each_reboot(&writers) => unreachable!(),
        _ = join_all(writers.iter().map(Writer::run)) => unreachable!(),
    }
    for member in &members.all {
        assert_has_all_writes(member, &writers).await;
    }
}

async fn scenario(members: &Members) {
    // `concurrency` would allow all nodes at once, so only the rule for the control plane makes
    // them upgrade one at a time.
    let spec = json!({"concurrency": 3, "verifyTimeoutSeconds": 180, "rollbackOnFailure": false});
    let status = tokio::select! {
        status = upgrade(members, BAD, spec) => status,
        status = extend_verification(members).then(|()| pending()) => status,
    };
    assert_eq!(status.phase, Some(UpgradePhase::Failed), "{status:#?}");
    let (written, untouched): (Vec<&Member>, Vec<&Member>) = members
        .all
        .iter()
        .partition(|member| member.node.state_file("calls").is_some());
    let [broken] = written[..] else {
        panic!("{} nodes have got the image: {status:#?}", written.len());
    };
    let name = broken.node.name();
    let entry = &status.node_statuses[name];
    assert_eq!(entry.cause(), Some("MissingComponent"), "{entry:#?}");
    let message = entry.message.as_deref().unwrap();
    assert!(message.contains("kube-controller-manager"), "{message}");
    assert!(!has_controller_manager(broken));

    plugin::kairos_with(
        untouched[0].kubeconfig(),
        NAMESPACE,
        OPERATION,
        &["rollback", name],
    )
    .await;
    wait_until_it_runs(broken, INSTALLED).await;
    assert_none_is_cordoned(members).await;
    progress("the rollback has completed");

    let status = upgrade(members, GOOD, json!({"concurrency": 3})).await;
    assert_eq!(status.phase, Some(UpgradePhase::Completed), "{status:#?}");
    for member in &members.all {
        wait_until_it_runs(member, GOOD).await;
        let reboots = if member.node.name() == name { 3 } else { 1 };
        assert_eq!(ends(member), vec![End::Reboot; reboots]);
    }
    assert_none_is_cordoned(members).await;
}

fn release(version: &str) -> String {
    let flag = if version == BAD { REMOVED_FLAG } else { "" };
    format!("KAIROS_ID=kairos\nKAIROS_VERSION={version}\n{flag}")
}

/// Applies the cluster's upgrade with an image of this version, and returns its final status.
async fn upgrade(members: &Members, version: &str, mut spec: Value) -> NodeOpUpgradeStatus {
    let name = format!("registry.example.com/kairos:{version}");
    let image = images::kairos(
        members.nodes.busybox().unwrap(),
        &release(version),
        Upgrade::Works,
    );
    members.nodes.images().put(&name, image.unwrap()).unwrap();
    spec["image"] = name.into();
    let manifest = Patch::Apply(json!({
        "apiVersion": "operator.kairos.io/v1alpha1", "kind": "NodeOpUpgrade",
        "metadata": {"name": "kairos"}, "spec": spec,
    }));
    let params = PatchParams::apply("test");
    let apply = async |client| upgrades(client).patch("kairos", &params, &manifest).await;
    let generation = members.request(apply).await.unwrap().metadata.generation;

    let mut status = NodeOpUpgradeStatus::default();
    let is_finished = wait::within(OPERATION, async || {
        let read = async |client| upgrades(client).get("kairos").await;
        let current = members
            .request(read)
            .await
            .unwrap()
            .status
            .unwrap_or_default();
        if current.message != status.message {
            progress(format!(
                "{version}: {}",
                current.message.as_deref().unwrap_or_default()
            ));
        }
        status = current;
        status.observed_generation >= generation && has_finished(&status)
    })
    .await;
    assert!(is_finished, "{status:#?}");
    status
}

fn upgrades(client: Client) -> Api<NodeOpUpgrade> {
    Api::namespaced(client, NAMESPACE)
}

/// Raises the verify timeout once the verify Pod exists, because a busy machine may take a long
/// time to start the Pod. The node agent in the Pod still gives up after half of the original,
/// short timeout.
async fn extend_verification(members: &Members) {
    let all = ListParams::default();
    let list = async |client| Api::<Pod>::namespaced(client, NAMESPACE).list(&all).await;
    let is_verification = |pod: &Pod| pod.name_any().ends_with("-verify");
    while !members
        .request(&list)
        .await
        .unwrap()
        .iter()
        .any(is_verification)
    {
        sleep(Duration::from_secs(3)).await;
    }
    let params = PatchParams::default();
    let patch = Patch::Merge(json!({"spec": {"verifyTimeoutSeconds": 900}}));
    let raise = async |client| upgrades(client).patch("kairos", &params, &patch).await;
    members.request(raise).await.unwrap();
}

/// Returns `true` if something listens on 127.0.0.1:10257 of the node.
fn has_controller_manager(member: &Member) -> bool {
    let sockets = member.node.seen_file("/proc/1/net/tcp").unwrap();
    sockets.contains("0100007F:2811 00000000:0000 0A")
}

/// Checks the version of a node, and waits for its controller manager.
async fn wait_until_it_runs(member: &Member, version: &str) {
    let name = member.node.name();
    let running = member.node.seen_file("/etc/kairos-release");
    assert_eq!(running, Some(release(version)), "{name}");
    assert!(
        wait::until(async || has_controller_manager(member)).await,
        "{name} has no controller manager"
    );
}

async fn assert_none_is_cordoned(members: &Members) {
    let list = async |client| Api::<Node>::all(client).list(&ListParams::default()).await;
    for node in members.request(list).await.unwrap() {
        assert!(!is_cordoned(&node), "{}", node.name_any());
    }
}

/// Returns how the boots of a node have ended.
fn ends(member: &Member) -> Vec<End> {
    member
        .node
        .boots()
        .unwrap()
        .iter()
        .filter_map(|boot| boot.end)
        .collect()
}

/// Returns the ID of the current boot, unless the node is off.
fn current_boot(member: &Member) -> Option<String> {
    let boot = member.node.boots().unwrap().pop()?;
    boot.end.is_none().then_some(boot.boot_id)
}

/// A client that keeps writing to the API server of one member.
struct Writer<'a> {
    member: &'a Member,
    confirmed: RefCell<Vec<Write>>,
}

/// A ConfigMap, and the boot in which the member was asked to create it.
struct Write {
    name: String,
    boot: String,
}

impl<'a> Writer<'a> {
    fn new(member: &'a Member) -> Self {
        Self {
            member,
            confirmed: RefCell::default(),
        }
    }

    async fn run(&self) {
        let mut object = ConfigMap::default();
        object.metadata.generate_name = Some("write-".to_owned());
        let params = PostParams::default();
        let create = async |client| {
            Api::<ConfigMap>::namespaced(client, NAMESPACE)
                .create(&params, &object)
                .await
        };
        loop {
            if let Some(boot) = current_boot(self.member)
                && let Ok(created) = self.member.request(&create).await
            {
                let name = created.name_any();
                self.confirmed.borrow_mut().push(Write { name, boot });
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Returns `true` if the member is on, and has confirmed a write since it booted.
    fn is_up(&self) -> bool {
        self.confirmed
            .borrow()
            .last()
            .is_some_and(|write| Some(&write.boot) == current_boot(self.member).as_ref())
    }

    fn count(&self) -> usize {
        self.confirmed.borrow().len()
    }
}

/// Keeps each member off at its reboot, until the two others have shown that they are a quorum.
async fn check_each_reboot(writers: &[Writer<'_>]) {
    loop {
        sleep(Duration::from_millis(200)).await;
        let Some(off) = writers
            .iter()
            .map(|writer| writer.member)
            .find(|member| current_boot(member).is_none())
        else {
            continue;
        };
        let name = off.node.name();
        progress(format!("{name} is off"));
        // The next confirmed write may have been committed before the member went off, so wait for
        // two writes.
        let others: Vec<(&Writer<'_>, usize)> = writers
            .iter()
            .filter(|writer| writer.member.node.name() != name)
            .map(|writer| (writer, writer.count() + 2))
            .collect();
        let has_quorum = wait::until(async || {
            for (other, _) in &others {
                assert!(
                    other.is_up(),
                    "{name} and {} are both down",
                    other.member.node.name()
                );
            }
            others.iter().all(|(other, count)| other.count() >= *count)
        })
        .await;
        assert!(has_quorum, "writes fail while {name} is off");
        off.node.power_on().await.unwrap();
    }
}

async fn assert_has_all_writes(member: &Member, writers: &[Writer<'_>]) {
    let params = ListParams::default();
    let list = async |client| {
        Api::<ConfigMap>::namespaced(client, NAMESPACE)
            .list(&params)
            .await
    };
    let stored = wait::eventually("the list of writes", async || {
        member.request(&list).await.ok()
    })
    .await;
    let stored: BTreeSet<String> = stored.iter().map(ConfigMap::name_any).collect();
    for writer in writers {
        for Write { name, .. } in &*writer.confirmed.borrow() {
            assert!(
                stored.contains(name),
                "{} has lost {name}",
                member.node.name()
            );
        }
    }
}
