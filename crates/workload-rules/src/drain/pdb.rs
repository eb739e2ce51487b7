//! Explains which PodDisruptionBudgets (PDBs) keep a Pod on its node, and whether that can change.
//! Pure functions of the PDBs as read from the API server.

use std::collections::{BTreeMap, BTreeSet};

use api_types::PodExt as _;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetStatus as Status};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use operator_runtime::text::one_line;
use operator_runtime::untrusted;

use super::pod::pvc_names;

/// API groups of Kubernetes itself, with the `/` that follows them in an `apiVersion`. An owner in
/// any other named group counts as a custom resource.
const BUILT_IN: [&str; 3] = ["apps/", "batch/", "policy/"];
/// The reason of a PDB's condition if Kubernetes cannot compute the PDB. It then denies every
/// eviction, and leaves the other counters as they were. Source: `failSafe` in
/// `pkg/controller/disruption/disruption.go` of Kubernetes.
const SYNC_FAILED: &str = "SyncFailed";
/// Maximum size of the message of that condition, in bytes.
const MAX_SYNC_FAILURE_BYTES: usize = 150;

/// The PDBs that select a Pod of one node.
#[derive(Debug, Default)]
pub struct Pdbs(pub Vec<PodDisruptionBudget>);

impl Pdbs {
    /// Returns the PDBs that apply to the Pod. None applies to a Pod that is pending or finished.
    pub fn covering(&self, pod: &Pod) -> Vec<&PodDisruptionBudget> {
        if pod.phase() != Some("Running") {
            return Vec::new();
        }
        self.0.iter().filter(|pdb| selects(pdb, pod)).collect()
    }

    /// Returns `true` if a PDB that requires Pods covers the Pod.
    pub fn is_protected(&self, pod: &Pod) -> bool {
        self.covering(pod).into_iter().any(requires_pods)
    }

    /// Returns `true` if a PDB of a custom resource covers the Pod. The operator of that resource
    /// decides when the Pod may be evicted.
    pub fn is_managed(&self, pod: &Pod) -> bool {
        self.covering(pod)
            .iter()
            .any(|pdb| custom_resource(pdb, pod).is_some())
    }

    /// Returns `true` if an operator may block this Pod's eviction until the node's volumes are
    /// detached, as Longhorn does for its instance managers. A Pod with a PVC, such as a database
    /// or a Kafka broker, does not count, because it consumes storage rather than providing it.
    /// Rook's Pods do not count either: they belong to Deployments, and Rook does not wait for a
    /// detach.
    ///
    /// See Longhorn's `canDeleteInstanceManagerPDB`:
    /// <https://github.com/longhorn/longhorn-manager/blob/002a6a67e4/controller/instance_manager_controller.go>
    pub fn may_await_detach(&self, pod: &Pod) -> bool {
        self.is_managed(pod)
            && custom_owner(&pod.metadata).is_some()
            && pvc_names(pod).next().is_none()
    }

    /// Returns `true` if a PDB that no operator manages keeps this Pod until it has finished.
    pub fn keeps_until_finished(&self, pod: &Pod) -> bool {
        pod.runs_to_completion()
            && pod.is_ready()
            && !self.is_managed(pod)
            && self
                .covering(pod)
                .into_iter()
                .any(|pdb| never_allows_eviction(pdb) || sync_failure(pdb).is_some())
    }

    /// Returns `true` if the Pod is not Ready and a PDB still denies its eviction, so that only a
    /// repair of the workload would unblock the drain. Returns `false` if a PDB of the Pod is
    /// unreadable, or is managed by an operator, which may lift it.
    pub(super) fn blocks_unready_pod(&self, pod: &Pod) -> bool {
        let pod_pdbs = self.covering(pod);
        let is_plain = |pdb: &&PodDisruptionBudget| {
            custom_resource(pdb, pod).is_none() && untrusted::unreadable_reason(*pdb).is_none()
        };
        !pod.is_ready()
            && pod_pdbs.iter().all(is_plain)
            && pod_pdbs.iter().any(|pdb| denies(pdb, pod))
    }

    /// Returns why the PDBs currently block the Pod's eviction, given that they do.
    pub fn explain(&self, pod: &Pod) -> Option<String> {
        explain(&self.covering(pod), pod)
    }

    /// Returns why the PDBs would deny the Pod's eviction now, if they would.
    pub fn denial(&self, pod: &Pod) -> Option<String> {
        let covering = self.covering(pod);
        if covering.iter().any(|pdb| denies(pdb, pod)) {
            explain(&covering, pod)
        } else {
            None
        }
    }

    /// Returns `true` if an operator may have to act before the Pod can leave.
    pub fn needs_operator(&self, pod: &Pod) -> bool {
        custom_owner(&pod.metadata).is_some() || self.is_managed(pod)
    }

    /// Returns `true` if a PDB requires this Pod, and expects no other. Each Pod of Longhorn or
    /// Rook has its own owner too, but does not count, because it is not meant to have a twin.
    pub fn requires_alone(&self, pod: &Pod) -> bool {
        matches!(self.covering(pod)[..], [pdb] if never_allows_eviction(pdb) && expected(pdb) == 1)
            && !self.may_await_detach(pod)
    }

    /// Returns `true` if an operator's PDB covers this Pod and further `staying` ones, more than it
    /// can ever spare.
    pub fn exceeds_operator_pdb(&self, pod: &Pod, staying: &[&Pod]) -> bool {
        self.covering(pod).iter().any(|pdb| {
            let covered = staying.iter().filter(|other| selects(pdb, other));
            custom_resource(pdb, pod).is_some() && covered.count() > tolerance(pdb).max(1)
        })
    }

    /// Returns `namespace/name` of each PDB.
    pub fn names(&self) -> BTreeSet<String> {
        self.0.iter().map(full_name).collect()
    }
}

/// Returns `true` if the Pod matches the PDB's namespace and selector.
pub fn selects(pdb: &PodDisruptionBudget, pod: &Pod) -> bool {
    let selector = pdb.spec.as_ref().and_then(|spec| spec.selector.as_ref());
    pdb.metadata.namespace == pod.metadata.namespace
        && selector.is_some_and(|selector| matches(selector, pod.labels()))
}

/// Matches labels without copying the selector, which kube's `Selector` would do. This runs for
/// every pair of Pod and PDB, and a tenant controls their number and size.
fn matches(selector: &LabelSelector, labels: &BTreeMap<String, String>) -> bool {
    selector
        .match_labels
        .iter()
        .flatten()
        .all(|(key, value)| labels.get(key) == Some(value))
        && selector
            .match_expressions
            .iter()
            .flatten()
            .all(|expression| {
                let found = labels.get(&expression.key);
                let values = expression.values.as_deref().unwrap_or_default();
                let is_listed = found.is_some_and(|found| values.contains(found));
                match expression.operator.as_str() {
                    "In" => is_listed,
                    "NotIn" => !is_listed,
                    "Exists" => found.is_some(),
                    "DoesNotExist" => found.is_none(),
                    _ => false,
                }
            })
}

/// Returns why these PDBs currently block the Pod's eviction.
fn explain(pod_pdbs: &[&PodDisruptionBudget], pod: &Pod) -> Option<String> {
    let [pdb] = pod_pdbs else {
        return several(pod_pdbs);
    };
    let why = if let Some(why) = explain_sync_failure(pdb) {
        why
    } else if let Some(resource) = custom_resource(pdb, pod) {
        format!("is closed until the operator of {resource} can spare this Pod")
    } else if never_allows_eviction(pdb) && pod.runs_to_completion() {
        "keeps it until it has finished".to_owned()
    } else if never_allows_eviction(pdb) {
        "can never allow an eviction, because it requires all its Pods to stay Ready".to_owned()
    } else if !pod.is_ready() {
        "allows no eviction of this Pod, which is not Ready, until you repair the Pod or \
                 set unhealthyPodEvictionPolicy: AlwaysAllow"
            .to_owned()
    } else {
        "allows no eviction until more of its Pods are Ready".to_owned()
    };
    Some(format!("{} {why}", display(pdb)))
}

/// Completes a sentence about a PDB that Kubernetes cannot compute, as when it has `maxUnavailable`
/// and also selects the Pod of a Job. Returns `None` for any other PDB.
pub(super) fn explain_sync_failure(pdb: &PodDisruptionBudget) -> Option<String> {
    let failure = sync_failure(pdb)?;
    Some(format!(
        "allows no disruption while Kubernetes cannot compute it ({}), so check which Pods it \
         selects",
        one_line(failure, MAX_SYNC_FAILURE_BYTES)
    ))
}

fn sync_failure(pdb: &PodDisruptionBudget) -> Option<&str> {
    let conditions = pdb.status.as_ref()?.conditions.as_ref()?;
    let failed = conditions
        .iter()
        .find(|found| found.reason == SYNC_FAILED)?;
    Some(&failed.message)
}

/// Returns `true` if the counters in the PDB's status say nothing about its Pods: the PDB is
/// unreadable, or Kubernetes has not computed it since its last edit, or has failed to.
pub(super) fn is_unknown(pdb: &PodDisruptionBudget) -> bool {
    let status = pdb.status.as_ref();
    status.and_then(|status| status.observed_generation) < pdb.metadata.generation
        || sync_failure(pdb).is_some()
        || untrusted::unreadable_reason(pdb).is_some()
}

/// Returns why these PDBs will block the Pod's eviction permanently, unless an administrator acts.
/// The PDB of a storage or database operator does not count, because the operator may lift it after
/// the cordon. The PDB of a Job does not count either, because it only makes the drain wait until
/// the Job has finished.
pub(super) fn permanent_blocker(pod_pdbs: &[&PodDisruptionBudget], pod: &Pod) -> Option<String> {
    match pod_pdbs {
        [pdb] if !never_allows_eviction(pdb) || custom_resource(pdb, pod).is_some() => None,
        [_] if pod.runs_to_completion() => None,
        [pdb] if !pod.is_ready() && spares_unhealthy(pdb) => None,
        _ => explain(pod_pdbs, pod),
    }
}

fn several(pdbs: &[&PodDisruptionBudget]) -> Option<String> {
    let names: Vec<String> = pdbs.iter().map(|pdb| display(pdb)).collect();
    (!names.is_empty()).then(|| {
        format!(
            "{} select it, and Kubernetes rejects every eviction until you delete all but one",
            names.join(" and ")
        )
    })
}

/// Returns `PodDisruptionBudget namespace/name`.
pub(super) fn display(pdb: &PodDisruptionBudget) -> String {
    format!("PodDisruptionBudget {}", full_name(pdb))
}

/// Returns `namespace/name`.
pub(super) fn full_name(pdb: &PodDisruptionBudget) -> String {
    let namespace = pdb.namespace().unwrap_or_default();
    format!("{namespace}/{}", pdb.name_any())
}

/// Returns a number in the status of the PDB, or 0.
fn counter(pdb: &PodDisruptionBudget, field: fn(&Status) -> Option<i32>) -> usize {
    let value = pdb.status.as_ref().and_then(field);
    usize::try_from(value.unwrap_or_default()).unwrap_or_default()
}

/// Returns how many Pods the PDB covers when none is missing.
pub(super) fn expected(pdb: &PodDisruptionBudget) -> usize {
    counter(pdb, |status| status.expected_pods)
}

/// Returns how many Pods the PDB allows to be disrupted now.
pub(super) fn allowed_now(pdb: &PodDisruptionBudget) -> usize {
    if is_unknown(pdb) {
        0
    } else {
        counter(pdb, |status| status.disruptions_allowed)
    }
}

/// Returns how many Pods the PDB allows to be disrupted when all are healthy.
pub(super) fn tolerance(pdb: &PodDisruptionBudget) -> usize {
    let desired = counter(pdb, |status| status.desired_healthy);
    expected(pdb).saturating_sub(desired)
}

/// Returns how many of the PDB's Pods are Ready.
pub(super) fn healthy(pdb: &PodDisruptionBudget) -> usize {
    counter(pdb, |status| status.current_healthy)
}

/// Returns how many of the Pods that the PDB expects are missing or not Ready.
pub(super) fn unhealthy(pdb: &PodDisruptionBudget) -> usize {
    expected(pdb).saturating_sub(healthy(pdb))
}

/// Returns `true` if finished Pods may have inflated the PDB's `status.expectedPods`. If
/// `minAvailable` is a number, Kubernetes counts every Pod that the PDB selects.
pub fn may_expect_finished_pods(pdb: &PodDisruptionBudget) -> bool {
    let minimum = pdb
        .spec
        .as_ref()
        .and_then(|spec| spec.min_available.as_ref());
    matches!(minimum, Some(IntOrString::Int(_))) && unhealthy(pdb) > 0
}

/// Returns `true` if the PDB requires at least one healthy Pod. A PDB whose counters are unknown
/// is assumed to require one.
pub(super) fn requires_pods(pdb: &PodDisruptionBudget) -> bool {
    counter(pdb, |status| status.desired_healthy) > 0 || is_unknown(pdb)
}

/// Returns `true` if the PDB requires all its expected Pods to be healthy.
fn never_allows_eviction(pdb: &PodDisruptionBudget) -> bool {
    let status = pdb.status.as_ref();
    status.is_some_and(|status| {
        let expected = status.expected_pods.unwrap_or_default();
        !is_unknown(pdb)
            && expected > 0
            && status.desired_healthy.unwrap_or_default() >= expected
            && status.disruptions_allowed.unwrap_or_default() == 0
    })
}

/// Returns `true` if the PDB denies the eviction of its Pod now.
/// <https://kubernetes.io/docs/tasks/run-application/configure-pdb/#unhealthy-pod-eviction-policy>
fn denies(pdb: &PodDisruptionBudget, pod: &Pod) -> bool {
    let desired = counter(pdb, |status| status.desired_healthy);
    let is_healthy = desired > 0 && counter(pdb, |status| status.current_healthy) >= desired;
    let is_exempt = !pod.is_ready() && (spares_unhealthy(pdb) || is_healthy);
    allowed_now(pdb) == 0 && !is_exempt
}

/// Returns `true` if the PDB always allows the eviction of Pods that are not Ready.
fn spares_unhealthy(pdb: &PodDisruptionBudget) -> bool {
    let policy = pdb
        .spec
        .as_ref()
        .and_then(|spec| spec.unhealthy_pod_eviction_policy.as_deref());
    policy == Some("AlwaysAllow")
}

/// Returns the custom resource that the PDB or the Pod belongs to.
pub(super) fn custom_resource(pdb: &PodDisruptionBudget, pod: &Pod) -> Option<String> {
    custom_owner(&pdb.metadata).or_else(|| custom_owner(&pod.metadata))
}

/// Returns the custom resource that owns an object, as `Kind name`.
pub(super) fn custom_owner(metadata: &ObjectMeta) -> Option<String> {
    let is_custom = |version: &str| {
        version.contains('/') && !BUILT_IN.iter().any(|group| version.starts_with(group))
    };
    let owner = metadata
        .owner_references
        .iter()
        .flatten()
        .find(|owner| is_custom(&owner.api_version))?;
    Some(format!("{} {}", owner.kind, owner.name))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{as_read, parse};

    fn pdb(changes: &Value) -> PodDisruptionBudget {
        let mut pdb = json!({"metadata": {"name": "web", "namespace": "shop", "generation": 2},
            "spec": {"selector": {"matchLabels": {"app": "web"}}},
            "status": {"observedGeneration": 2, "expectedPods": 3, "desiredHealthy": 3,
            "currentHealthy": 3,
                "disruptionsAllowed": 0}});
        fake_apiserver::merge(&mut pdb, changes);
        as_read(&pdb)
    }

    fn pod(is_ready: bool) -> Pod {
        let ready = if is_ready { "True" } else { "False" };
        as_read(
            &json!({"metadata": {"name": "web", "namespace": "shop", "labels": {"app": "web"}},
            "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": ready}]}}),
        )
    }

    #[test]
    fn covers_running_pods_in_own_namespace() {
        let covers =
            |changes: &Value, pod: &Pod| !Pdbs(vec![pdb(changes)]).covering(pod).is_empty();
        assert!(covers(&json!({}), &pod(true)));
        assert!(!covers(
            &json!({"metadata": {"namespace": "other"}}),
            &pod(true)
        ));
        assert!(!covers(
            &json!({"spec": {"selector": {"matchLabels": {"app": "db"}}}}),
            &pod(true)
        ));
        let mut pending = pod(true);
        pending.status.as_mut().unwrap().phase = Some("Pending".to_owned());
        assert!(!covers(&json!({}), &pending));
    }

    #[test]
    fn selector_matches_like_kube() {
        use kube::core::{Selector, SelectorExt as _};
        let labels = pod(true).labels().clone();
        let mut selectors = vec![json!({}), json!({"matchLabels": {"app": "web", "a": "b"}})];
        for key in ["app", "other"] {
            for (operator, values) in [
                ("In", json!(["db", "web"])),
                ("In", json!(["db"])),
                ("NotIn", json!(["db", "web"])),
                ("NotIn", json!(["db"])),
                ("Exists", Value::Null),
                ("DoesNotExist", Value::Null),
            ] {
                let expression = json!({"key": key, "operator": operator, "values": values});
                selectors.push(json!({"matchExpressions": [expression]}));
            }
        }
        for selector in selectors {
            let parsed: LabelSelector = parse(&selector);
            let expected = Selector::try_from(parsed.clone()).unwrap().matches(&labels);
            assert_eq!(matches(&parsed, &labels), expected, "{selector}");
        }
    }

    #[test]
    fn only_unsatisfiable_pdb_blocks_permanently() {
        let custom = json!([{"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster",
            "name": "main", "uid": "c"}]);
        let always = json!({"spec": {"unhealthyPodEvictionPolicy": "AlwaysAllow"}});
        for (changes, is_ready, expected) in [
            (json!({}), true, true),
            (json!({}), false, true),
            (json!({"status": {"desiredHealthy": 2}}), true, false),
            (json!({"status": {"disruptionsAllowed": 1}}), true, false),
            // The status describes an earlier generation.
            (json!({"status": {"observedGeneration": 1}}), true, false),
            (
                json!({"metadata": {"ownerReferences": custom}}),
                true,
                false,
            ),
            (always.clone(), true, true),
            (always, false, false),
        ] {
            let found = permanent_blocker(&[&pdb(&changes)], &pod(is_ready));
            assert_eq!(found.is_some(), expected, "{changes} {is_ready}");
        }
        let one = pdb(&json!({"status": null}));
        let two = pdb(&json!({"metadata": {"name": "all"}}));
        let message = "PodDisruptionBudget shop/web and PodDisruptionBudget shop/all select it, \
            and Kubernetes rejects every eviction until you delete all but one";
        assert_eq!(
            permanent_blocker(&[&one, &two], &pod(true)).as_deref(),
            Some(message)
        );
        assert_eq!(permanent_blocker(&[], &pod(true)), None);
    }

    #[test]
    fn blocking_pdb_is_explained_with_remedy() {
        let tight = json!({"status": {"desiredHealthy": 2}});
        let custom = json!([{"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster",
            "name": "main", "uid": "c"}]);
        for (changes, is_ready, text) in [
            (json!({}), true, "can never allow an eviction"),
            (tight.clone(), false, "repair the Pod"),
            (tight, true, "until more of its Pods are Ready"),
            (
                json!({"metadata": {"ownerReferences": custom}}),
                true,
                "the operator of CephCluster main",
            ),
        ] {
            let message = explain(&[&pdb(&changes)], &pod(is_ready)).unwrap();
            assert!(
                message.starts_with("PodDisruptionBudget shop/web "),
                "{message}"
            );
            assert!(message.contains(text), "{message}");
        }
    }
}
