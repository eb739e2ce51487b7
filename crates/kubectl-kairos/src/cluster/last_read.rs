//! Spares the transfer of a large operation that has not changed since it was last read. The plugin
//! polls every second, but the status of an upgrade of 1,000 nodes changes a few times a minute.

use kube::Api;
use kube::api::DynamicObject;
use operator_runtime::copies::{Copies, Key};
use operator_runtime::untrusted;
use serde_json::json;

/// An operation with fewer entries is not much larger than its metadata.
const MIN_ENTRIES: usize = 50;

/// Returns the object as the API server has it now.
pub(super) async fn get(
    copies: &Copies,
    api: &Api<DynamicObject>,
    name: &str,
) -> kube::Result<DynamicObject> {
    if let Some(object) = copies.current(api, name).await? {
        return Ok(object);
    }
    let object = untrusted::get_whole(api, name).await?;
    let entries = object.data["status"]["nodeStatuses"].as_object();
    if entries.is_some_and(|entries| entries.len() >= MIN_ENTRIES) {
        copies.keep(Key::in_api(api, name), &json!(object));
    }
    Ok(object)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fake_apiserver::{ApiServer, Objects};
    use serde_json::{Map, json};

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
            let node_op = json!({"metadata": {"name": "my", "uid": "1", "resourceVersion": "0"},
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
