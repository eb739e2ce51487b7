//! What a process has learned from large reads, and uses to keep the next ones small. Without a
//! hint, the large read is repeated.

use std::collections::HashMap;

use parking_lot::Mutex;

/// Maximum number of hints of one kind.
const MAX_HINTS: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct Hints {
    /// For the ID of a template that a comparison of the cluster has found short, its workload.
    pub short_templates: HintMap<String>,
    /// For the UID of an operation, the number of Pods that its last preview has read.
    pub previewed_pods: HintMap<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct HintMap<V>(Mutex<HashMap<String, V>>);

impl<V: Clone> HintMap<V> {
    pub(crate) fn get(&self, key: &str) -> Option<V> {
        self.0.lock().get(key).cloned()
    }

    /// Adds hints. If they do not fit, they replace all others.
    pub(crate) fn learn(&self, new: Vec<(String, V)>) {
        let mut hints = self.0.lock();
        let added = new
            .iter()
            .filter(|(key, _)| !hints.contains_key(key))
            .count();
        if hints.len() + added > MAX_HINTS {
            hints.clear();
        }
        hints.extend(new.into_iter().take(MAX_HINTS));
    }
}
