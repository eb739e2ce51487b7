//! Compares the requests of the controllers in all tests with their RBAC permissions. Each
//! controller must have the permissions that it needs, and no others.

use std::{
    collections::BTreeSet,
    fmt,
    fs::{self, File},
    io::{BufRead as _, BufReader},
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;

use super::report::{Counts, Row};
use crate::workspace::Workspace;

/// Environment variable naming the directory for recorded requests. `e2e/src/supervisor/run.sh`
/// writes one file per cluster, containing the audit log lines that mention a controller.
const DIRECTORY_VARIABLE: &str = "KAIROS_E2E_REQUESTS";

/// Permissions that appear in no request, because the API server checks them internally.
const CHECKED_BY_THE_API_SERVER: [&str; 2] = [
    // Checked by the admission plugin OwnerReferencesPermissionEnforcement, which kwok_nodeop
    // enables.
    "upgrade-controller update nodeopupgrades/finalizers.operator.kairos.io",
    "upgrade-controller update nodeconfigs/finalizers.operator.kairos.io",
];

/// A request that the shared runtime makes for any controller that repeats an Event. One controller
/// that makes it shows that all need the permission.
const UPDATE_OF_EVENT_SERIES: &str = " patch events.events.k8s.io";

/// Prefix of the controllers' user names.
const ACCOUNTS: &str = "system:serviceaccount:kairos-operator:";
/// The account of the chart's `CronJob`, which `deploy` lacks. `node_single` checks its requests.
const AUTO_UPDATE: &str = "auto-update";
/// Resources whose permissions are restricted by name. Their requests end with the name.
const NAMED: [&str; 2] = ["leases", "namespaces"];

/// A Role or ClusterRole.
#[derive(Deserialize)]
struct Role {
    metadata: Metadata,
    #[serde(default)]
    rules: Vec<Rule>,
}

#[derive(Deserialize)]
struct Metadata {
    /// The name of the controller, which in a ClusterRole follows `kairos-`.
    name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    api_groups: Vec<String>,
    resources: Vec<String>,
    #[serde(default)]
    resource_names: Vec<String>,
    verbs: Vec<String>,
}

/// A verb on a resource, for all names or for one.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Permission {
    /// `CONTROLLER VERB RESOURCE.GROUP`
    request: String,
    name: Option<String>,
}

impl Permission {
    fn allows(&self, request: &str) -> bool {
        let Some(rest) = request.strip_prefix(&self.request) else {
            return false;
        };
        match &self.name {
            Some(name) => rest.strip_prefix(' ') == Some(name),
            None => rest.is_empty() || rest.starts_with(' '),
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", self.request)?;
        match &self.name {
            Some(name) => write!(formatter, " {name}"),
            None => Ok(()),
        }
    }
}

/// The requests of the controllers in this run.
pub(super) struct Requests {
    /// Outside the checkout, because tests under sudo write to it.
    directory: TempDir,
}

impl Requests {
    /// Creates an empty directory for the requests.
    pub(super) fn create() -> anyhow::Result<Self> {
        let failed = "failed to create a directory for the requests of the tests";
        let directory = tempfile::tempdir().context(failed)?;
        // If a test under sudo created the lock, the other tests could not open it.
        File::create(directory.path().join("lock")).context(failed)?;
        Ok(Self { directory })
    }

    /// Returns the environment variable that makes test clusters record their requests.
    pub(super) fn variable(&self) -> (&'static str, String) {
        (
            DIRECTORY_VARIABLE,
            self.directory.path().display().to_string(),
        )
    }

    /// Prints the differences between requests and permissions. Returns no row if there were no
    /// requests. Unused permissions count only if `all` parts passed, because other tests may use
    /// them.
    pub(super) fn row(&self, workspace: &Workspace, all: bool) -> anyhow::Result<Option<Row>> {
        let start = Instant::now();
        if let Err(error) = self.wait() {
            println!("rbac: {error:#}");
            let counts = Counts::new(0, 1);
            return Ok(Some(Row::ran("rbac", counts, start.elapsed())));
        }
        let requests = requests(self.directory.path())?;
        if requests.is_empty() {
            return Ok(None);
        }
        let permissions = permissions(&workspace.root.join("deploy"))?;
        let (without_request, missing) = compare(&permissions, &requests);
        for request in &missing {
            println!(
                "rbac: no rule allows the request `{request}`: add the permission to the chart, \
                 or remove the request"
            );
        }
        let passed = permissions.len() - without_request.len();
        let unused = if all { without_request } else { Vec::new() };
        for permission in &unused {
            println!(
                "rbac: no test uses {permission}: take it out of the chart, or test what needs it"
            );
        }
        let counts = Counts::new(passed, unused.len() + missing.len());
        Ok(Some(Row::ran("rbac", counts, start.elapsed())))
    }

    /// Waits until all clusters have written their files, which they do shortly after their tests.
    fn wait(&self) -> anyhow::Result<()> {
        let path = self.directory.path().join("lock");
        let lock =
            File::create(&path).with_context(|| format!("failed to create {}", path.display()))?;
        let start = Instant::now();
        while lock.try_lock().is_err() {
            ensure!(
                start.elapsed() < Duration::from_mins(2),
                "failed to read the requests of the tests: a cluster is still running; stop all \
                 processes named run.sh"
            );
            thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }
}

/// Returns the requests in all files of a directory, as `CONTROLLER VERB
/// RESOURCE[/SUBRESOURCE][.GROUP][ NAME]`.
fn requests(directory: &Path) -> anyhow::Result<BTreeSet<String>> {
    let failed = || format!("failed to read {}", directory.display());
    let mut requests = BTreeSet::new();
    for entry in fs::read_dir(directory).with_context(failed)? {
        let file = File::open(entry.with_context(failed)?.path()).with_context(failed)?;
        for line in BufReader::new(file).split(b'\n') {
            // A killed API server can leave a truncated line.
            let event = serde_json::from_slice(&line.with_context(failed)?);
            requests.extend(event.ok().as_ref().and_then(request));
        }
    }
    Ok(requests)
}

/// Parses an audit log line. Returns `None` unless it is a controller's request for a resource.
fn request(event: &Value) -> Option<String> {
    let user = event["user"]["username"].as_str()?;
    let controller = user
        .strip_prefix(ACCOUNTS)
        .filter(|name| *name != AUTO_UPDATE)?;
    // The request itself is authorized as the impersonated user.
    if let Some(other) = event["impersonatedUser"]["username"].as_str() {
        return Some(format!("{controller} impersonate users {other}"));
    }
    let object = &event["objectRef"];
    let verb = event["verb"].as_str()?;
    let resource = object["resource"].as_str()?;
    let mut line = format!("{controller} {verb} {resource}");
    for (separator, field) in [("/", "subresource"), (".", "apiGroup"), (" ", "name")] {
        let is_needed = field != "name" || NAMED.contains(&resource);
        if is_needed && let Some(part) = object[field].as_str() {
            line.extend([separator, part]);
        }
    }
    Some(line)
}

/// Returns the RBAC permissions of all controllers, from `deploy/CONTROLLER/*-role.yaml`.
fn permissions(deploy: &Path) -> anyhow::Result<BTreeSet<Permission>> {
    let mut permissions = BTreeSet::new();
    let failed = || format!("failed to read {}", deploy.display());
    for component in fs::read_dir(deploy).with_context(failed)? {
        let component = component.with_context(failed)?.path();
        for file in ["cluster-role.yaml", "lease-role.yaml", "pod-role.yaml"] {
            let path = component.join(file);
            if path.exists() {
                let text = fs::read_to_string(&path).with_context(failed)?;
                let parsed = parse_roles(&text);
                permissions.extend(parsed.with_context(|| format!("in {}", path.display()))?);
            }
        }
    }
    Ok(permissions)
}

fn parse_roles(yaml: &str) -> anyhow::Result<Vec<Permission>> {
    let roles: Vec<Role> =
        serde_saphyr::from_multiple(yaml).context("failed to read the rules of a role")?;
    let mut permissions = Vec::new();
    for Role { metadata, rules } in &roles {
        let controller = metadata.name.trim_start_matches("kairos-");
        for rule in rules {
            for (group, resource) in product(&rule.api_groups, &rule.resources) {
                let group = if group.is_empty() {
                    String::new()
                } else {
                    format!(".{group}")
                };
                for verb in &rule.verbs {
                    let request = format!("{controller} {verb} {resource}{group}");
                    let permission = |name| Permission {
                        request: request.clone(),
                        name,
                    };
                    if rule.resource_names.is_empty() {
                        permissions.push(permission(None));
                    }
                    permissions.extend(
                        rule.resource_names
                            .iter()
                            .cloned()
                            .map(|name| permission(Some(name))),
                    );
                }
            }
        }
    }
    Ok(permissions)
}

fn product<'a>(
    groups: &'a [String],
    resources: &'a [String],
) -> impl Iterator<Item = (&'a String, &'a String)> {
    groups
        .iter()
        .flat_map(|group| resources.iter().map(move |resource| (group, resource)))
}

/// Returns unused permissions, and requests that no permission covers. Denied requests count too,
/// because a restarted API server denies everything until it has loaded its RBAC rules.
fn compare<'a>(
    permissions: &'a BTreeSet<Permission>,
    requests: &'a BTreeSet<String>,
) -> (Vec<&'a Permission>, Vec<&'a String>) {
    let updates_series = |request: &String| request.ends_with(UPDATE_OF_EVENT_SERIES);
    let used = |permission: &Permission| {
        if updates_series(&permission.request) {
            return requests.iter().any(updates_series);
        }
        CHECKED_BY_THE_API_SERVER.contains(&&*permission.request)
            || requests.iter().any(|request| permission.allows(request))
    };
    let allowed = |request: &str| {
        permissions
            .iter()
            .any(|permission| permission.allows(request))
    };
    (
        permissions
            .iter()
            .filter(|permission| !used(permission))
            .collect(),
        requests
            .iter()
            .filter(|request| !allowed(request))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROLES: &str = "
metadata: {name: kairos-labeller}
rules:
- {apiGroups: [''], resources: [pods, nodes], verbs: [get, list]}
- {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [own], verbs: [get]}
---
metadata: {name: labeller}
roleRef: {name: labeller}
---
metadata: {name: labeller-health-checks}
aggregationRule: {clusterRoleSelectors: [{matchLabels: {checks: 'true'}}]}
";

    #[test]
    fn unused_and_missing_permissions_are_found() {
        let permissions: BTreeSet<Permission> = parse_roles(ROLES).unwrap().into_iter().collect();
        let requests = [
            "labeller get pods",
            "labeller list pods",
            "labeller get nodes",
            "labeller get nodes/proxy",
            "labeller get leases.coordination.k8s.io other",
            "stranger get pods",
        ]
        .map(str::to_owned)
        .into();
        let (unused, missing) = compare(&permissions, &requests);
        let names: Vec<String> = unused.iter().map(ToString::to_string).collect();
        assert_eq!(
            names,
            [
                "labeller get leases.coordination.k8s.io own",
                "labeller list nodes"
            ]
        );
        assert_eq!(
            missing,
            [
                "labeller get leases.coordination.k8s.io other",
                "labeller get nodes/proxy",
                "stranger get pods"
            ]
        );
    }

    #[test]
    fn requests_have_names_where_permissions_do() {
        let of = |verb: &str, object: &str| {
            let user = format!("{ACCOUNTS}nodeop-controller");
            let line = format!(
                r#"{{"verb":"{verb}","user":{{"username":"{user}"}},"objectRef":{object}}}"#
            );
            request(&serde_json::from_str(&line).unwrap())
        };
        let status = concat!(
            r#"{"resource":"nodeops","subresource":"status","#,
            r#""apiGroup":"operator.kairos.io","name":"a"}"#
        );
        let lease = r#"{"resource":"leases","apiGroup":"coordination.k8s.io","name":"held"}"#;
        for (verb, object, expected) in [
            (
                "patch",
                status,
                Some("patch nodeops/status.operator.kairos.io"),
            ),
            ("get", lease, Some("get leases.coordination.k8s.io held")),
            ("get", "null", None),
        ] {
            let expected = expected.map(|rest| format!("nodeop-controller {rest}"));
            assert_eq!(of(verb, object), expected);
        }
    }

    #[test]
    fn impersonated_request_needs_only_impersonate() {
        let event = serde_json::json!({
            "verb": "get", "objectRef": {"resource": "pods"},
            "user": {"username": format!("{ACCOUNTS}c")}, "impersonatedUser": {"username": "u"},
        });
        assert_eq!(request(&event).unwrap(), "c impersonate users u");
    }

    #[test]
    fn reads_permissions_of_every_controller() {
        let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy");
        let permissions = permissions(&deploy).unwrap();
        for controller in [
            "nodeop-controller",
            "upgrade-controller",
            "artifact-controller",
            "node-labeller",
        ] {
            let lease = format!("{controller} patch leases.coordination.k8s.io {controller}");
            assert!(
                permissions
                    .iter()
                    .any(|permission| permission.allows(&lease)),
                "{lease}"
            );
        }
        for line in CHECKED_BY_THE_API_SERVER {
            assert!(
                permissions
                    .iter()
                    .any(|permission| permission.request == line),
                "{line}"
            );
        }
    }
}
