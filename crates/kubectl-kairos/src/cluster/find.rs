//! Looks up operations and OSArtifacts by NAME or KIND/NAME.

use anyhow::Context as _;
use api_types::nodeconfig::config_name;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DynamicObject, ListParams, ObjectList, ObjectMeta, Request};
use kube::{Api, ResourceExt as _};
use operator_runtime::names::is_object_name;
use operator_runtime::untrusted;

use crate::cluster::connection::Connection;
use crate::cluster::explain::{Inaccessible, if_accessible};
use crate::cluster::nodes;
use crate::state::controller::{Controller, Installation, may_restart_controllers};
use crate::state::inventory::Inventory;
use crate::state::object::{Object, ObjectKind, Scope};
use crate::state::operation::{Kind, Operation};
use crate::state::spec::OperationSpec;

/// Parses NAME or KIND/NAME. Returns the kinds among `kinds` that it may refer to, and the name.
/// KIND may include its API group, as kubectl prints it.
fn parse<'a>(text: &'a str, kinds: &[ObjectKind]) -> anyhow::Result<(Vec<ObjectKind>, &'a str)> {
    let Some((prefix, name)) = text.split_once('/') else {
        return Ok((kinds.to_vec(), text));
    };
    let resource = prefix.split('.').next().unwrap_or(prefix).to_lowercase();
    let singular = resource.strip_suffix('s').unwrap_or(&resource);
    let kind = kinds.iter().find(|kind| kind.resource() == singular);
    let kind = kind.with_context(|| {
        let forms = kinds
            .iter()
            .map(|kind| format!("{}/NAME", kind.resource()))
            .collect::<Vec<_>>()
            .join(" or ");
        format!("this command does not support \"{prefix}\". Use {forms}.")
    })?;
    Ok((vec![*kind], name))
}

/// Returns the object with this kind and name, or `None` if it does not exist. Fails unless its
/// whole status can be read.
pub(crate) async fn by_kind(
    connection: &Connection,
    kind: ObjectKind,
    name: &str,
) -> anyhow::Result<Option<Object>> {
    let found = read(connection, kind, name).await?;
    found.map(Object::whole).transpose()
}

/// Returns an object as far as it can be read. A NodeConfig gets the nodes of its NodeOp.
async fn read(
    connection: &Connection,
    kind: ObjectKind,
    name: &str,
) -> anyhow::Result<Option<Object>> {
    let found = unparsed(connection, kind, name).await?;
    let mut found = found.map(|object| Object::new(kind, object));
    if let Some(Object::Operation(config)) = &mut found
        && config.kind == Kind::Config
        && let Some(name) = config.status.node_op_name.clone()
    {
        let kind = ObjectKind::Operation(Kind::NodeOp);
        if let Some(Some(node_op)) = if_accessible(unparsed(connection, kind, &name).await)? {
            config.add_nodes(Object::new(kind, node_op).into_operation()?);
        }
    }
    Ok(found)
}

/// Like [`by_kind`], but returns the object as the API server has it.
pub(crate) async fn unparsed(
    connection: &Connection,
    kind: ObjectKind,
    name: &str,
) -> anyhow::Result<Option<DynamicObject>> {
    anyhow::ensure!(!name.is_empty(), "the name must not be empty");
    if !is_object_name(name) {
        return Ok(None);
    }
    connection.get(kind, name).await
}

/// Returns the first object of `kinds` that has this name. Skips kinds that the user may not read,
/// or that are not installed. Fails unless its whole status can be read.
pub(crate) async fn object(
    connection: &Connection,
    text: &str,
    kinds: &[ObjectKind],
) -> anyhow::Result<Object> {
    readable_parts(connection, text, kinds).await?.whole()
}

/// Like [`object`], for commands that do no harm with only a part of the status.
pub(crate) async fn readable_parts(
    connection: &Connection,
    text: &str,
    kinds: &[ObjectKind],
) -> anyhow::Result<Object> {
    let (kinds, name) = parse(text, kinds)?;
    let mut searched = Vec::new();
    let mut skipped = None;
    for &kind in &kinds {
        let is_optional = kind == ObjectKind::CONFIG && kinds.len() > 1;
        match read(connection, kind, name).await {
            Ok(Some(found)) => return Ok(found),
            Ok(None) => searched.push(kind.resource()),
            Err(error) if error.is::<Inaccessible>() && is_optional => {}
            Err(error) if error.is::<Inaccessible>() => skipped = skipped.or(Some(error)),
            Err(error) => return Err(error),
        }
    }
    let not_found = format!(
        "no {} named {name} in namespace {}. List them with {}.",
        searched.join(" or "),
        connection.namespace(),
        connection.command("kubectl kairos status --all-namespaces")
    );
    match skipped {
        None => anyhow::bail!(not_found),
        Some(error) if searched.is_empty() => Err(error),
        Some(error) => anyhow::bail!("{not_found}\n{error}"),
    }
}

/// Returns the first operation that has this name.
pub(crate) async fn operation(connection: &Connection, text: &str) -> anyhow::Result<Operation> {
    let found = object(connection, text, ObjectKind::OPERATIONS).await?;
    found.into_operation()
}

/// Returns the metadata of an operation with its field managers, which the usual reads omit.
pub(crate) async fn metadata(
    connection: &Connection,
    kind: Kind,
    name: &str,
) -> anyhow::Result<ObjectMeta> {
    let api = connection.dynamic(&kind.api_resource());
    let what = format!("get {}/{name}", kind.resource());
    Ok(connection
        .call(what, api.get_metadata(name))
        .await?
        .metadata)
}

/// Returns a message if an unfinished object needs a controller that is missing or not ready. The
/// status cannot say so, because only the controllers write it. `late` is the controller whose
/// response is overdue.
pub(crate) async fn controller_problem(
    connection: &Connection,
    object: &Object,
    late: Option<Controller>,
) -> Option<String> {
    for &controller in Controller::needed_by(object) {
        let problem = match installation(connection, controller).await {
            Installation::Unknown if late != Some(controller) => None,
            Installation::NotReady { .. } if may_restart_controllers(object, Timestamp::now()) => {
                None
            }
            installation => controller.explain(&installation),
        };
        if problem.is_some() {
            return problem;
        }
    }
    None
}

/// Returns what the Deployments of a controller show, in any namespace.
async fn installation(connection: &Connection, controller: Controller) -> Installation {
    let api: Api<Deployment> = Api::all(connection.client().clone());
    let label = format!("app.kubernetes.io/name={}", controller.name());
    let ours = ListParams::default().labels(&label);
    let list = untrusted::list(&api, &ours);
    let Ok(deployments) = connection.call("list deployments", list).await else {
        return Installation::Unknown;
    };
    let is_ready = |deployment: &Deployment| {
        let status = deployment.status.as_ref();
        status.and_then(|status| status.ready_replicas) > Some(0)
    };
    match deployments.first() {
        None => Installation::Missing,
        Some(_) if deployments.iter().any(is_ready) => Installation::Ready,
        Some(deployment) => Installation::NotReady {
            namespace: deployment.namespace().unwrap_or_default(),
        },
    }
}

/// Returns `true` if a node may have a local copy of an image, or if the Node cannot be read. The
/// kubelet lists only the 50 largest images, but a Kairos image is large enough to be among them.
pub(crate) async fn may_have_image(connection: &Connection, node: &str, image: &str) -> bool {
    // List instead of get, so that users of the plugin need no permission to get a node.
    let named = ListParams::default().fields(&format!("metadata.name={node}"));
    let request = Request::new("/api/v1/nodes").list(&named);
    let list = untrusted::request::<ObjectList<Node>>(connection.client(), request);
    let Ok(nodes) = connection.call("list nodes", list).await else {
        return true;
    };
    nodes
        .into_iter()
        .filter_map(|node| node.status?.images)
        .flatten()
        .filter_map(|known| known.names)
        .flatten()
        // Runtimes put their default registry before a short name.
        .any(|name| name.ends_with(image))
}

/// Lists the objects of a kind, as the API server has them.
pub(crate) async fn list_unparsed(
    connection: &Connection,
    kind: ObjectKind,
    scope: Scope,
) -> anyhow::Result<Vec<DynamicObject>> {
    let resource = kind.api_resource();
    let api = match scope {
        Scope::Namespace => connection.dynamic(&resource),
        Scope::Cluster => Api::all_with(connection.client().clone(), &resource),
    };
    let what = format!("list {}", resource.plural);
    let all = ListParams::default();
    connection.call(what, untrusted::list(&api, &all)).await
}

/// The objects of all kinds, as the API server has them.
pub(crate) struct Listing {
    pub objects: Vec<(ObjectKind, DynamicObject)>,
    /// Why a kind is missing.
    pub error: Option<anyhow::Error>,
}

/// Lists the objects of all kinds. A NodeConfig stands for its NodeOp, so that NodeOp is listed
/// only if the NodeConfigs cannot be.
pub(crate) async fn list_all(connection: &Connection, scope: Scope) -> Listing {
    let lists = ObjectKind::ALL
        .iter()
        .map(async |&kind| (kind, list_unparsed(connection, kind, scope).await));
    let mut objects = Vec::new();
    let mut first_error = None;
    for (kind, list) in futures::future::join_all(lists).await {
        match list {
            Ok(list) => objects.extend(list.into_iter().map(|object| (kind, object))),
            Err(error) if kind == ObjectKind::CONFIG && error.is::<Inaccessible>() => {}
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    if objects.iter().any(|(kind, _)| *kind == ObjectKind::CONFIG) {
        objects.retain(|(kind, object)| {
            *kind != ObjectKind::Operation(Kind::NodeOp) || config_name(object).is_none()
        });
    }
    Listing {
        objects,
        error: first_error,
    }
}

/// Returns the nodes of the cluster, and the spec that selects those of the operation.
pub(crate) async fn inventory(
    connection: &Connection,
    operation: &Operation,
) -> anyhow::Result<Inventory> {
    let nodes = nodes::all(connection).await?;
    // After a retry or an edit, only the NodeOp of an upgrade says which nodes are left.
    let node_op = match &operation.status.node_op_name {
        Some(name) if operation.kind == Kind::Upgrade => {
            let api = connection.dynamic(&Kind::NodeOp.api_resource());
            connection
                .call("get the NodeOp", untrusted::get_whole(&api, name))
                .await
                .ok()
        }
        _ => None,
    };
    let spec = node_op.as_ref().map(OperationSpec::from_object);
    Ok(Inventory::new(
        nodes
            .into_iter()
            .map(|node| (node.name_any(), node))
            .collect(),
        spec.as_ref().unwrap_or(&operation.spec),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use crate::testing::PERMISSIONS;

    async fn list(connection: &Connection, kind: ObjectKind) -> Vec<Object> {
        let listed = list_unparsed(connection, kind, Scope::Namespace).await;
        let parse = |object| Object::new(kind, object);
        listed.unwrap().into_iter().map(parse).collect()
    }

    #[tokio::test]
    async fn missing_crd_differs_from_missing_operation() {
        for (response, expected) in [
            ("404 page not found", "Install kairos-operator"),
            (
                r#"{"code": 404, "details": {"name": "a"}}"#,
                "no nodeopupgrade or nodeconfig or nodeop named a",
            ),
        ] {
            let connection = testing::connection(PERMISSIONS, 404, response).await;
            let error = operation(&connection, "a").await.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[tokio::test]
    async fn unreadable_object_does_not_hide_others() {
        let response = r#"{"metadata": {}, "items": [
            {"metadata": {"name": "bad"}, "status": {"phase": 5}},
            {"metadata": {"name": "good", "deletionTimestamp": "9999-12-31T23:59:59Z"},
             "status": {"phase": "Ready"}}]}"#;
        let connection = testing::connection(PERMISSIONS, 200, response).await;
        let [bad, good] = &list(&connection, ObjectKind::Artifact).await[..] else {
            panic!("not two objects")
        };
        let error = bad.unreadable().unwrap();
        assert!(error.contains("osartifact/bad"), "{error}");
        assert_eq!((good.name(), good.unreadable()), ("good", None));
    }

    #[tokio::test]
    async fn mistyped_status_is_shown_but_not_acted_on() {
        let response = r#"{"metadata": {"name": "a"}, "status": {"nodeStatuses": 5}}"#;
        let connection = testing::connection(PERMISSIONS, 200, response).await;
        let shown = readable_parts(&connection, "a", ObjectKind::ALL).await;
        assert_eq!(shown.unwrap().name(), "a");
        let error = operation(&connection, "a").await.unwrap_err().to_string();
        assert!(error.contains("cannot read the whole status"), "{error}");
    }

    #[tokio::test]
    async fn values_of_newer_operator_are_listed() {
        let response = r#"{"metadata": {}, "items": [{"metadata": {"name": "new"}, "status": {
            "phase": "Later", "nodeStatuses": {"a": {"phase": "Later", "step": "Later"}}}}]}"#;
        let connection = testing::connection(PERMISSIONS, 200, response).await;
        for kind in ObjectKind::ALL {
            let listed = list(&connection, *kind).await;
            let [object] = &listed[..] else {
                panic!("not one object")
            };
            assert_eq!(object.unreadable(), None);
            assert!(object.is_reconciled() && !object.is_finished());
        }
    }

    #[test]
    fn name_accepts_kind_prefix() {
        let all = ObjectKind::ALL;
        assert_eq!(parse("a", all).unwrap(), (all.to_vec(), "a"));
        for (text, kind) in [
            ("nodeopupgrade.operator.kairos.io/a", all[0]),
            ("nodeconfigs/a", all[1]),
            ("nodeop/a", all[2]),
            ("OSArtifacts/a", all[3]),
        ] {
            assert_eq!(parse(text, all).unwrap(), (vec![kind], "a"));
        }
        for text in ["pod/a", "osartifact/a"] {
            let error = parse(text, ObjectKind::OPERATIONS).unwrap_err().to_string();
            assert!(error.contains("nodeop/NAME"), "{error}");
        }
    }

    #[tokio::test]
    async fn only_inaccessible_kinds_are_skipped() {
        for (code, is_found) in [(403, true), (404, true), (500, false)] {
            let connection = testing::connection_to(PERMISSIONS, move |_, request| {
                if request.contains("/osartifacts/") {
                    ("200 OK".to_owned(), r#"{"metadata": {}}"#.to_owned())
                } else {
                    (format!("{code} -"), String::new())
                }
            })
            .await;
            let found = object(&connection, "a", ObjectKind::ALL).await;
            assert_eq!(found.is_ok(), is_found, "{code}");
        }
    }
}
