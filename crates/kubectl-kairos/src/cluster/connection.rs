//! The connection to the API server, configured the same way as kubectl.

use std::fmt::Display;
use std::panic;
use std::process::{self, ExitCode};

use anyhow::{anyhow, ensure};
use http::{HeaderValue, header};
use k8s_openapi::NamespaceResourceScope;
use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams};
use kube::config::ExecConfig;
use kube::{Api, Client, Config, Error, Resource, ResourceExt as _};
use operator_runtime::client::{Clients, deadline, ignore_proxy_of_environment};
use operator_runtime::copies::Copies;
use operator_runtime::names::is_object_name;
use operator_runtime::shutdown;
use serde_json::Value;

use crate::cluster::explain::{explain, is_missing_object, may_have_succeeded};
use crate::cluster::kubeconfig;
use crate::cluster::last_read;
use crate::cluster::rbac::Permissions;
use crate::flags::ConnectionFlags;
use crate::output::terminal::note;
use crate::output::text::shell_words;
use crate::state::object::ObjectKind;
use crate::state::operation::Operation;

/// User agent of the plugin. The API server also uses it as field manager of created objects.
pub(crate) const USER_AGENT: &str = concat!("kubectl-kairos/", env!("CARGO_PKG_VERSION"));
/// Field manager of patches. It must not start with `kubectl`, because Flux reverts the fields of
/// such managers.
pub(crate) const PATCH_MANAGER: &str = "kairos-plugin";
/// Exit code after SIGINT, by shell convention.
const INTERRUPTED: u8 = 130;

/// An API client, and the RBAC permissions of the subcommand that uses it.
#[derive(Clone)]
pub(crate) struct Connection {
    client: Client,
    server: String,
    namespace: String,
    permissions: Permissions,
    flags: ConnectionFlags,
    copies: Copies,
}

impl Connection {
    /// Reads the kubeconfig. Sends nothing.
    pub(crate) async fn open(
        flags: &ConnectionFlags,
        permissions: Permissions,
    ) -> anyhow::Result<Self> {
        let mut config = kubeconfig::configuration(flags).await.map_err(|error| {
            anyhow!(
                "failed to find a cluster: {error:#}. Check --kubeconfig, --context and KUBECONFIG."
            )
        })?;
        // Unlike kube, kubectl does not send requests for this machine to `HTTPS_PROXY`.
        if matches!(
            config.cluster_url.host(),
            Some("localhost" | "127.0.0.1" | "[::1]")
        ) {
            ignore_proxy_of_environment(&mut config);
        }
        if config.auth_info.exec.is_none() && config.auth_info.auth_provider.is_none() {
            return Self::new(config, flags, permissions);
        }
        let plugin = config.auth_info.exec.clone();
        // kube runs a credential plugin itself, and panics if its token is not fit for a header.
        let hook = panic::take_hook();
        panic::set_hook(Box::new(|panic| {
            let cause = panic.payload_as_str().unwrap_or_default();
            note(&format!(
                "error: failed to use the credentials of the kubeconfig: {cause}"
            ));
            process::exit(1);
        }));
        let connection = Self::new(config, flags, permissions);
        panic::set_hook(hook);
        // kube does not name a plugin that it cannot start.
        connection.map_err(|error| match plugin {
            Some(ExecConfig {
                command: Some(command),
                install_hint,
                ..
            }) => {
                let hint = install_hint.unwrap_or_default();
                let advice = format!("Check the credential plugin {command}. {}", hint.trim());
                anyhow!("{error:#}. {}", advice.trim_end())
            }
            Some(_) | None => error,
        })
    }

    /// Returns a connection with this configuration. Sends nothing.
    pub(crate) fn new(
        mut config: Config,
        flags: &ConnectionFlags,
        permissions: Permissions,
    ) -> anyhow::Result<Self> {
        let agent = HeaderValue::from_static(USER_AGENT);
        config.headers.push((header::USER_AGENT, agent));
        let namespace = flags.namespace().unwrap_or(&config.default_namespace);
        ensure!(
            is_object_name(namespace),
            "{namespace:?} is not a valid namespace"
        );
        // The URL may contain a password.
        let url = config.cluster_url.to_string();
        let server = match (url.split_once("://"), url.rsplit_once('@')) {
            (Some((scheme, _)), Some((_, host))) => format!("{scheme}://{host}"),
            _ => url,
        };
        Ok(Self {
            server,
            namespace: namespace.to_owned(),
            client: Clients::from_config(config)?.api,
            permissions,
            flags: flags.clone(),
            copies: Copies::with_minimum(0),
        })
    }

    /// Returns a connection to the namespace `default` of a fake API server.
    #[cfg(test)]
    pub(crate) fn with_client(client: Client, permissions: Permissions) -> Self {
        Self {
            client,
            server: String::new(),
            namespace: "default".to_owned(),
            permissions,
            flags: ConnectionFlags::default(),
            copies: Copies::with_minimum(0),
        }
    }

    /// Returns a copy of the connection for another namespace. Suggested commands then include
    /// `--namespace`.
    pub(crate) fn in_namespace(&self, namespace: &str) -> Self {
        let mut other = self.clone();
        if namespace != self.namespace {
            namespace.clone_into(&mut other.namespace);
            other.flags.namespace = Some(namespace.to_owned());
        }
        other
    }

    /// Returns the connection for a part of the command that needs other permissions.
    pub(crate) fn with_permissions(self, permissions: Permissions) -> Self {
        Self {
            permissions,
            ..self
        }
    }

    /// Awaits an API call with a timeout. `what` completes "failed to …" in the error.
    pub(crate) async fn call<T>(
        &self,
        what: impl Display,
        call: impl Future<Output = kube::Result<T>>,
    ) -> anyhow::Result<T> {
        // Boxed to keep the callers' futures small.
        deadline(self.flags.request_timeout(), what, Box::pin(call))
            .await
            .map_err(|error| explain(&error, &self.permissions, &self.server, &self.namespace))
    }

    /// Like [`Self::call`], but returns `None` if the object does not exist.
    pub(crate) async fn call_if_exists<T>(
        &self,
        what: impl Display,
        call: impl Future<Output = kube::Result<T>>,
    ) -> anyhow::Result<Option<T>> {
        let call = Box::pin(call);
        let if_exists = async {
            match call.await {
                Err(Error::Api(status)) if is_missing_object(&status) => Ok(None),
                found => found.map(Some),
            }
        };
        self.call(what, if_exists).await
    }

    /// Returns the API for this kind in the namespace.
    pub(crate) fn api<K>(&self) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Returns an untyped API in the namespace. Our types would add fields that a manifest omits.
    pub(crate) fn dynamic(&self, resource: &ApiResource) -> Api<DynamicObject> {
        Api::namespaced_with(self.client.clone(), &self.namespace, resource)
    }

    /// Returns an operation or a build in the namespace, or `None` if it does not exist.
    pub(crate) async fn get(
        &self,
        kind: ObjectKind,
        name: &str,
    ) -> anyhow::Result<Option<DynamicObject>> {
        let api = self.dynamic(&kind.api_resource());
        let what = format!("get {}/{name}", kind.resource());
        self.call_if_exists(what, last_read::get(&self.copies, &api, name))
            .await
    }

    /// Like [`Self::call`], for a write. If its result is unknown, the error names `objects` as the
    /// arguments of `kubectl get` that show it.
    pub(crate) async fn write<T>(
        &self,
        what: impl Display,
        objects: &str,
        call: impl Future<Output = kube::Result<T>>,
    ) -> anyhow::Result<T> {
        let result = deadline(self.flags.request_timeout(), what, Box::pin(call)).await;
        result.map_err(|error| {
            if may_have_succeeded(&error) {
                let get = self.command(&format!("kubectl get {objects}"));
                anyhow!("{error}. It may have succeeded anyway, so check {get} before you retry.")
            } else {
                explain(&error, &self.permissions, &self.server, &self.namespace)
            }
        })
    }

    /// Creates the object of a manifest in the namespace, and returns it.
    pub(crate) async fn create<K: Resource<DynamicType = ()>>(
        &self,
        manifest: &Value,
    ) -> anyhow::Result<DynamicObject> {
        let resource = ApiResource::erase::<K>(&());
        let api = self.dynamic(&resource);
        let what = format!(
            "create the {} in namespace {}",
            resource.kind, self.namespace
        );
        let object = serde_json::from_value(manifest.clone())?;
        let parameters = PostParams::default();
        self.write(what, &resource.plural, api.create(&parameters, &object))
            .await
    }

    /// Applies a JSON merge patch to an operation.
    pub(crate) async fn patch(&self, operation: &Operation, patch: &Value) -> anyhow::Result<()> {
        let kind = ObjectKind::Operation(operation.kind);
        self.patch_by_name(kind, operation.name(), patch).await
    }

    /// Like [`Self::patch`], for an object of any kind.
    pub(crate) async fn patch_by_name(
        &self,
        kind: ObjectKind,
        name: &str,
        patch: &Value,
    ) -> anyhow::Result<()> {
        let api = self.dynamic(&kind.api_resource());
        let parameters = PatchParams::apply(PATCH_MANAGER);
        let patch = Patch::Merge(patch);
        let call = api.patch(name, &parameters, &patch);
        let object = format!("{}/{name}", kind.resource());
        let shown = format!("{object} -o yaml");
        self.write(format!("patch {object}"), &shown, call).await?;
        Ok(())
    }

    /// Creates an object, runs `work`, and deletes the object afterwards, even after a signal.
    pub(crate) async fn with_temporary<K: Resource<DynamicType = ()>>(
        &self,
        manifest: &Value,
        work: impl AsyncFnOnce(&DynamicObject) -> anyhow::Result<ExitCode>,
    ) -> anyhow::Result<ExitCode> {
        // From here on, signals do not terminate the process before the object is deleted.
        let interrupt = shutdown::from_signals()?;
        let object = self.create::<K>(manifest).await?;
        let result = tokio::select! {
            // Ctrl-C also terminates child processes, which must not be reported as a failure.
            biased;
            () = interrupt.cancelled() => Ok(ExitCode::from(INTERRUPTED)),
            result = work(&object) => result,
        };
        let deleted = self.delete_temporary::<K>(&object.name_any()).await;
        // Only one error can be returned, so print the other: the user has to act on both.
        if let (Err(_), Err(error)) = (&result, &deleted) {
            note(&format!("warning: {error:#}"));
        }
        result.and_then(|code| deleted.map(|()| code))
    }

    /// Deletes an object. The error includes the command that deletes it by hand.
    async fn delete_temporary<K: Resource<DynamicType = ()>>(
        &self,
        name: &str,
    ) -> anyhow::Result<()> {
        let api = self.dynamic(&ApiResource::erase::<K>(&()));
        let parameters = DeleteParams::background();
        let what = format!("delete {} {name}", K::kind(&()));
        // Another client may have deleted it.
        let deleted = self
            .call_if_exists(what, api.delete(name, &parameters))
            .await;
        deleted.map(drop).map_err(|error| {
            let object = format!("{}/{name}", K::kind(&()).to_lowercase());
            let delete = self.command(&format!("kubectl delete {object}"));
            anyhow!("{object} may be left behind, so run {delete}: {error}")
        })
    }

    /// Formats a command to suggest to the user. It includes the connection flags, without which it
    /// could address an object of the same name elsewhere. Except for the names of objects, the
    /// caller quotes what users have written with [`shell_words`].
    pub(crate) fn command(&self, command: &str) -> String {
        let flags = shell_words(self.flags.to_args().iter().map(String::as_str));
        format!("`{}`", format!("{command} {flags}").trim_end())
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the namespace in which the command works.
    pub(crate) fn namespace(&self) -> &str {
        &self.namespace
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::PERMISSIONS;

    #[tokio::test]
    async fn flags_override_kubeconfig() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let kubeconfig = json!({
            "current-context": "other",
            "clusters": [
                {"name": "a", "cluster": {"server": "http://a.example"}},
                {"name": "b", "cluster": {"server": "http://b.example"}},
            ],
            "contexts": [{"name": "prod", "context": {"cluster": "a", "namespace": "team"}}],
        });
        std::fs::write(file.path(), kubeconfig.to_string()).unwrap();
        let mut flags = ConnectionFlags {
            kubeconfig: Some(file.path().display().to_string()),
            context: Some("prod".to_owned()),
            ..ConnectionFlags::default()
        };
        let connection = Connection::open(&flags, PERMISSIONS).await.unwrap();
        assert_eq!(connection.server, "http://a.example/");
        assert_eq!(connection.namespace, "team");
        flags.cluster = Some("b".to_owned());
        flags.namespace = Some("edge".to_owned());
        let connection = Connection::open(&flags, PERMISSIONS).await.unwrap();
        assert_eq!(connection.server, "http://b.example/");
        assert_eq!(connection.namespace, "edge");
    }

    #[tokio::test]
    async fn suggested_command_includes_connection_flags() {
        let flags = ConnectionFlags {
            context: Some("prod".to_owned()),
            namespace: Some("team".to_owned()),
            ..ConnectionFlags::default()
        };
        let config = Config::new("http://127.0.0.1:1".parse().unwrap());
        let connection = Connection::new(config, &flags, PERMISSIONS).unwrap();
        assert_eq!(
            connection.command("kubectl kairos status op"),
            "`kubectl kairos status op --context prod --namespace team`"
        );
    }

    #[tokio::test]
    async fn uncertain_create_warns_about_duplicates() {
        let manifest = json!({"metadata": {"generateName": "run-"}});
        for (code, expected) in [(504, true), (500, true), (422, false)] {
            let connection = crate::testing::connection(PERMISSIONS, code, "").await;
            let error = connection.create::<api_types::NodeOp>(&manifest).await;
            let error = error.unwrap_err().to_string();
            assert_eq!(
                error.contains("check `kubectl get nodeops`"),
                expected,
                "{error}"
            );
        }
        let config = Config::new("http://127.0.0.1:1".parse().unwrap());
        let closed = Connection::new(config, &ConnectionFlags::default(), PERMISSIONS).unwrap();
        let error = closed.create::<api_types::NodeOp>(&manifest).await;
        let error = error.unwrap_err().to_string();
        assert!(error.contains("is reachable"), "{error}");
    }

    #[tokio::test]
    async fn failed_cleanup_names_delete_command() {
        let connection = crate::testing::connection(PERMISSIONS, 500, "").await;
        let error = connection.delete_temporary::<api_types::NodeOp>("a").await;
        let error = error.unwrap_err().to_string();
        assert!(error.contains("`kubectl delete nodeop/a`"), "{error}");
    }
}
