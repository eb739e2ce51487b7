//! Publishes reports as Events.

use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;

use super::Requests;
use crate::names::{cut_with_hash, short_hash, truncate};
use crate::report::Report;
use crate::text::one_line;

impl Requests {
    /// Queues the report as an Event about this object, with this `action`, and returns without
    /// waiting for the API server. Reports with the same reason, node and key form one series.
    pub async fn publish<R>(&self, regarding: ObjectReference, action: &str, report: Report<R>) {
        if !self.leadership.is_leading() {
            return;
        }
        let text = |field: &Option<String>| field.clone().unwrap_or_default();
        let node = text(&report.node);
        let hash = short_hash(&[&text(&regarding.uid), &report.reason, &node, &report.key]);
        let name = format!("{}.{hash}", text(&regarding.name));
        let namespace = regarding.namespace.as_deref().unwrap_or("default");
        // Texts are truncated to the API server's limits. Boxed, so that callers' futures stay
        // small.
        let event = Box::new(Event {
            metadata: ObjectMeta {
                name: Some(cut_with_hash(&name, 253)),
                namespace: Some(namespace.to_owned()),
                ..ObjectMeta::default()
            },
            action: Some(action.to_owned()),
            event_time: Some(MicroTime(Timestamp::now())),
            note: Some(one_line(&report.note, 1024)),
            reason: Some(report.reason),
            regarding: Some(regarding),
            related: report.node.map(|node| ObjectReference {
                api_version: Some("v1".to_owned()),
                kind: Some("Node".to_owned()),
                name: Some(node),
                ..ObjectReference::default()
            }),
            reporting_controller: Some(self.manager.to_owned()),
            reporting_instance: Some(truncate(&self.identity, 128)),
            type_: Some(if report.warning { "Warning" } else { "Normal" }.to_owned()),
            ..Event::default()
        });
        Box::pin(self.events.record(*event)).await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use fake_apiserver::ApiServer;
    use k8s_openapi::api::core::v1::Node;
    use kube::Resource as _;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_event_per_object_reason_and_node() {
        let server = ApiServer::with(&std::sync::Arc::default());
        let requests = Requests::for_tests(server.client(), Duration::from_secs(5));
        let publish = async |uid: &str, reason: &str, node: &str, note: &str| {
            let mut object = Node::default();
            object.metadata.name = Some("first".to_owned());
            object.metadata.uid = Some(uid.to_owned());
            let report = Report::<()>::warning(reason, note.to_owned()).on_node(node);
            requests
                .publish(object.object_ref(&()), "Test", report)
                .await;
        };
        let counted = |method: &str| {
            server
                .requests()
                .into_iter()
                .filter(|call| call.method == method)
                .count()
        };
        publish("1", "Failed", "a", "one text").await;
        publish("1", "Failed", "a", "another text").await;
        assert_eq!((counted("POST"), counted("PATCH")), (1, 1));
        for (uid, reason, node) in [
            ("2", "Failed", "a"),
            ("1", "Done", "a"),
            ("1", "Failed", "b"),
        ] {
            publish(uid, reason, node, "one text").await;
        }
        assert_eq!((counted("POST"), counted("PATCH")), (4, 1));
    }
}
