//! The registry, whose tags can move, and the copies of images that machines keep.

use serde_json::Value;

use crate::scenario::NEW_IMAGE;
use crate::state::app::{App, Harm};
use crate::state::faults::Fault;
use crate::store::{Object, items, text};
use crate::world::World;

/// The digest to which tags pointed before the scenario started.
const STALE: u32 = 0;

fn digest(revision: u32) -> String {
    format!("sha256:{revision:064x}")
}

/// Returns the first container that uses the operation's image.
fn first_container_with_image(pod: &Object) -> &Value {
    let found = items(&pod["spec"]["initContainers"])
        .iter()
        .find(|container| container["name"] == "image-0");
    found.unwrap_or(&pod["spec"]["containers"][0])
}

impl World {
    /// Returns `true` if the node runs an image that breaks all pulls.
    fn cannot_pull(&self, node: &str) -> bool {
        let breaks_pulls = |app: &App| matches!(app.harm, Some(Harm::NoPull(_)));
        self.machines[node].booted.image == NEW_IMAGE && self.apps.all.iter().any(breaks_pulls)
    }

    /// Gets the image of a Pod as a kubelet does. Returns its `imageID`, or `None` if the node
    /// would have to pull it, and cannot reach the registry.
    pub(crate) fn pull(&mut self, pod: &Object, node: &str) -> Option<String> {
        let container = first_container_with_image(pod);
        let reference = text(&container["image"]);
        let (name, requested) = match reference.split_once('@') {
            Some((name, digest)) => (name, Some(digest.to_owned())),
            None => (reference, None),
        };
        let repository = name.rsplit_once(':').map_or(name, |(name, _)| name);
        let by_digest = |digest: &str| format!("{repository}@{digest}");
        let key = requested.as_deref().map_or(name.to_owned(), by_digest);

        let has_stale_copy = node == self.scenario.target() && self.has_fault(Fault::StaleImage);
        let stale = (has_stale_copy && requested.is_none()).then(|| digest(STALE));
        // Every Pod of an upgrade has a container with the agent, so nodes have its image.
        let agent = repository.ends_with("/agent").then(|| digest(STALE + 1));
        let copy = self.machines[node].images.get(&key).cloned();
        let copy = copy.or(agent).or(stale);
        let found = match copy {
            Some(copy) if container["imagePullPolicy"] != "Always" => copy,
            _ if self.has_fault(Fault::RegistryDown) || self.cannot_pull(node) => return None,
            _ => requested.unwrap_or_else(|| digest(STALE + 1 + self.tag_moves)),
        };
        let images = &mut self.machine(node).images;
        images.insert(key, found.clone());
        images.insert(by_digest(&found), found.clone());
        Some(by_digest(&found))
    }
}
