//! The caches of a controller.

use std::hash::Hash;

use kube::runtime::reflector::{self, Lookup, Store};
use kube::runtime::watcher::Event;

/// Returns a cache that is filled with these objects.
pub fn cache<K>(objects: impl IntoIterator<Item = K>) -> Store<K>
where
    K: Lookup + Clone + 'static,
    K::DynamicType: Default + Eq + Hash + Clone,
{
    let (store, mut writer) = reflector::store();
    writer.apply_watcher_event(&Event::Init);
    for object in objects {
        writer.apply_watcher_event(&Event::InitApply(object));
    }
    writer.apply_watcher_event(&Event::InitDone);
    store
}
