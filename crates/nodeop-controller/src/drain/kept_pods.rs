//! Reports the Pods that will restart in place.

use api_types::nodeop::{KeptVolume, NodeReason, NodeStatus};
use workload_rules::drain::choose::KeptPod;

use crate::state::entry::{MAX_MESSAGE_BYTES, set_warning};

/// Maximum number of Pods that the warning about a restart in place names.
const KEPT_PODS_SHOWN: usize = 10;
/// The room for their names in that warning, in bytes.
const MAX_NAMES_BYTES: usize = MAX_MESSAGE_BYTES - 100;
/// Maximum number of volumes that a node's entry records.
const MAX_KEPT_VOLUMES: usize = 30;

/// The Pods that will restart in place.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeptPods(pub(super) Vec<KeptPod>);

impl KeptPods {
    /// Leaves out the Pods of this operator's controllers.
    pub(crate) fn without_own_controllers(mut self) -> Self {
        self.0.retain(|kept| kept.own_deployment.is_none());
        self
    }

    /// Returns messages that together name all Pods that will restart in place.
    pub(crate) fn messages(&self) -> Vec<String> {
        self.pages()
            .iter()
            .map(|page| announce(page, page.len()))
            .collect()
    }

    /// Records the Pods in the node's entry, and logs them if they are new. Returns whether the
    /// entry has changed.
    pub(crate) fn record(&self, entry: &mut NodeStatus) -> bool {
        let volumes: Vec<KeptVolume> = self
            .sorted()
            .iter()
            .filter_map(|kept| kept.volume.clone())
            .take(MAX_KEPT_VOLUMES)
            .collect();
        let has_other_volumes = entry.internal.kept_volumes != volumes;
        entry.internal.kept_volumes = volumes;
        let message = self
            .pages()
            .first()
            .map(|page| announce(page, self.0.len()));
        let has_other_pods = set_warning(entry, NodeReason::PodsKept, message.as_deref());
        if has_other_pods {
            for KeptPod { left, rule, .. } in &self.0 {
                let pod = &left.pod;
                let why = rule.why();
                tracing::info!(pod, rule = <&str>::from(rule), why, "kept a pod");
            }
        }
        has_other_pods || has_other_volumes
    }

    /// Returns the Pods, with this operator's own Pods last.
    fn sorted(&self) -> Vec<&KeptPod> {
        let mut kept: Vec<&KeptPod> = self.0.iter().collect();
        kept.sort_unstable_by_key(|kept| (kept.own_deployment, &kept.left));
        kept
    }

    /// Names each Pod with why it stays, in groups that fit into one message.
    fn pages(&self) -> Vec<Vec<String>> {
        let mut pages: Vec<Vec<String>> = Vec::new();
        for KeptPod { left, .. } in self.sorted() {
            let name = format!("{} ({})", left.pod, left.why);
            let has_room = |page: &[String]| {
                page.len() < KEPT_PODS_SHOWN && page.join(", ").len() + name.len() < MAX_NAMES_BYTES
            };
            match pages.last_mut() {
                Some(page) if has_room(page) => page.push(name),
                _ => pages.push(vec![name]),
            }
        }
        pages
    }
}

/// Returns the message that `count` Pods restart in place, of which these are named.
fn announce(named: &[String], count: usize) -> String {
    let subject = match count {
        1 => "1 Pod restarts".to_owned(),
        _ => format!("{count} Pods restart"),
    };
    let more = match count - named.len() {
        0 => String::new(),
        more => format!(", and {more} more"),
    };
    format!(
        "{subject} in place when the node reboots: {}{more}",
        named.join(", ")
    )
}
