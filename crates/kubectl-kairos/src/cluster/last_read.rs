//! Spares the transfer of a large operation that has not changed since it was last read. The plugin
//! polls every second, but the status of an upgrade of 1,000 nodes changes a few times a minute.

use std::sync::Arc;

use kube::Api;
use kube::api::{DynamicObject, GetParams, Request};
use operator_runtime::untrusted;
use tokio::sync::Mutex;

/// An operation with fewer entries is not much larger than its metadata.
const MIN_ENTRIES: usize = 50;

/// The last large operation that was read, with its path. Clones share it.
#[derive(Clone, Default)]
pub(super) struct LastRead(Arc<Mutex<Option<(String, DynamicObject)>>>);

impl LastRead {
    /// Returns the object as the API server has it now.
    pub(super) async fn get(
        &self,
        api: &Api<DynamicObject>,
        name: &str,
    ) -> kube::Result<DynamicObject> {
        let path = format!("{}/{name}", api.resource_url());
        let last = self.0.lock().await.take_if(|(known, _)| *known == path);
        let object = match last {
            Some((_, last)) if is_current(api, name, &last).await? => last,
            _ => untrusted::get_whole(api, name).await?,
        };
        let entries = object.data["status"]["nodeStatuses"].as_object();
        if entries.is_some_and(|entries| entries.len() >= MIN_ENTRIES) {
            *self.0.lock().await = Some((path, object.clone()));
        }
        Ok(object)
    }
}

async fn is_current(
    api: &Api<DynamicObject>,
    name: &str,
    known: &DynamicObject,
) -> kube::Result<bool> {
    let get = Request::new(api.resource_url()).get_metadata(name, &GetParams::default());
    let live: DynamicObject = untrusted::request(&api.clone().into_client(), get).await?;
    Ok(live.metadata.uid == known.metadata.uid
        && live.metadata.resource_version == known.metadata.resource_version)
}

#[cfg(test)]
mod tests {
    use fake_apiserver::{ApiServer, Objects};
    use serde_json::{Map, json};

    use super::*;
    use crate::cluster::connection::Connection;
    use crate::cluster::find;
    use crate::state::object::ObjectKind;
    use crate::state::operation::Kind;
    use crate::testing::PERMISSIONS;

    const PATH: &str = "/apis/operator.kairos.io/v1alpha1/namespaces/default/nodeops/my";

    #[tokio::test]
    async fn unchanged_operation_is_transferred_once() {
        for nodes in [100, 1000] {
            let entries: Map<_, _> = (0..nodes)
                .map(|number| (format!("node-{number}"), json!({"phase": "Completed"})))
                .collect();
            let node_op = json!({"metadata": {"name": "my", "resourceVersion": "0"},
                "status": {"nodeStatuses": entries}});
            let size = node_op.to_string().len();
            let objects = Arc::new(std::sync::Mutex::new(Objects::from([(PATH, node_op)])));
            let server = ApiServer::with(&objects);
            let connection = Connection::with_client(server.client(), PERMISSIONS);
            let kind = ObjectKind::Operation(Kind::NodeOp);
            let read = async || find::unparsed(&connection, kind, "my").await.unwrap();
            for _ in 0..10 {
                assert!(read().await.unwrap().data["status"].is_object());
            }
            assert!(server.sent_bytes() < size + 1500, "{}", server.sent_bytes());

            let change = json!({"status": {"phase": "Failed"}});
            objects.lock().unwrap().write("PATCH", PATH, change);
            assert_eq!(read().await.unwrap().data["status"]["phase"], "Failed");
        }
    }
}
