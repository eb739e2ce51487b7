//! Checks owner references.
//!
//! Anyone who may create an object chooses its owner references, and UIDs are not secret. A
//! reference therefore counts only if its namespace, kind, name and UID all match the owner.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{Resource, ResourceExt as _};

/// Returns `true` if `owner` is one of the owners of `object`.
pub fn is_owned_by<K: Resource<DynamicType = ()>>(object: &impl Resource, owner: &K) -> bool {
    reference_to(object, owner).is_some()
}

/// Returns `true` if `owner` is the owner of `object` that is marked as its controller.
pub fn is_controlled_by<K: Resource<DynamicType = ()>>(object: &impl Resource, owner: &K) -> bool {
    reference_to(object, owner).is_some_and(|reference| reference.controller == Some(true))
}

fn reference_to<'a, K: Resource<DynamicType = ()>>(
    object: &'a impl Resource,
    owner: &K,
) -> Option<&'a OwnerReference> {
    let owner = owner.meta();
    // An owner reference has no namespace. It refers to an owner in the object's own namespace, or
    // to a cluster-scoped one.
    if owner.namespace.is_some() && owner.namespace != object.meta().namespace {
        return None;
    }
    object.owner_references().iter().find(|reference| {
        reference.kind == K::kind(&())
            && Some(&reference.name) == owner.name.as_ref()
            && Some(&reference.uid) == owner.uid.as_ref()
    })
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::batch::v1::Job;
    use k8s_openapi::api::core::v1::{Node, Pod};
    use kube::core::PartialObjectMeta;
    use serde::de::DeserializeOwned;
    use serde_json::json;

    use super::*;

    /// Namespace, kind, name and UID of the owner.
    const GENUINE: [&str; 4] = ["shop", "Job", "backup", "uid-1"];

    fn owner<K: DeserializeOwned>(namespace: Option<&str>) -> K {
        let metadata = json!({"namespace": namespace, "name": "backup", "uid": "uid-1"});
        serde_json::from_value(json!({"metadata": metadata})).unwrap()
    }

    fn pod([namespace, kind, name, uid]: [&str; 4], controller: Option<bool>) -> Pod {
        let other = json!({"apiVersion": "v1", "kind": "Service", "name": "web", "uid": "uid-2"});
        let reference = json!({
            "apiVersion": "v1", "kind": kind, "name": name, "uid": uid, "controller": controller,
        });
        let metadata = json!({"namespace": namespace, "ownerReferences": [other, reference]});
        serde_json::from_value(json!({"metadata": metadata})).unwrap()
    }

    #[test]
    fn reference_must_match_in_every_part() {
        let job: Job = owner(Some("shop"));
        assert!(is_controlled_by(&pod(GENUINE, Some(true)), &job));
        for part in 0..GENUINE.len() {
            let mut forged = GENUINE;
            forged[part] = "forged";
            let pod = pod(forged, Some(true));
            assert!(!is_owned_by(&pod, &job), "{forged:?}");
            assert!(!is_controlled_by(&pod, &job), "{forged:?}");
        }
    }

    #[test]
    fn controller_requires_controller_flag() {
        let job: Job = owner(Some("shop"));
        for controller in [None, Some(false)] {
            assert!(is_owned_by(&pod(GENUINE, controller), &job));
            assert!(!is_controlled_by(&pod(GENUINE, controller), &job));
        }
    }

    #[test]
    fn cluster_scoped_owner_matches_any_namespace() {
        let pod = pod(["shop", "Node", "backup", "uid-1"], Some(true));
        assert!(is_controlled_by(&pod, &owner::<Node>(None)));
    }

    #[test]
    fn partial_metadata_counts_as_owner() {
        let job: PartialObjectMeta<Job> = owner(Some("shop"));
        assert!(is_controlled_by(&pod(GENUINE, Some(true)), &job));
    }
}
