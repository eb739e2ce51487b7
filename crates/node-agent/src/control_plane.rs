//! Finds the control-plane components of a node by the ports on which they listen, and keeps a list
//! of them across a reboot.
//!
//! A new image can break etcd or the scheduler while the kubelet is Ready. The components need not
//! be Pods, so the API may not show this. Before an upgrade writes the image, [`record`] therefore
//! saves the names of the components that are listening. After the reboot, [`wait`] expects each of
//! them to listen again.
//!
//! The list has to survive a failed upgrade. If v2 breaks the scheduler and the node is then
//! upgraded to v3, the running system no longer has a scheduler, but v3 must bring it back. So
//! while a node is unverified, an upgrade only adds to the list, and a rollback takes the list
//! over. Otherwise, an upgrade starts a new list, because the user may have turned a component off.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read as _};
use std::time::Duration;
use std::{fmt, io};

use anyhow::Context as _;
use api_types::names::ENV_VERIFY_TIMEOUT_SECONDS;
use kairos_host::root::HostRoot;
use rustix::fs::OFlags;

use crate::container::Container;
use crate::files::{remove_file, write_atomically};

/// The TCP sockets of the node. /proc/net would show those of this Pod.
const IPV4_SOCKETS: &str = "proc/1/net/tcp";
const IPV6_SOCKETS: &str = "proc/1/net/tcp6";
/// Enough for 20,000 sockets. The kernel lists listening sockets first.
const MAX_TABLE_BYTES: u64 = 4 << 20;
/// `TCP_LISTEN` in the column `st` of a socket table.
const LISTEN: &str = "0A";
/// Seconds between two reads of the ports on which the node listens.
const INTERVAL_SECONDS: u64 = 3;

/// A file on the node with the names of the components that have to be back, one per line.
#[derive(Clone, Copy)]
pub(crate) enum ComponentList {
    /// For the verification of an upgrade.
    Upgrade,
    /// For the verification of a rollback that follows a failed upgrade.
    Rollback,
}

impl ComponentList {
    fn path(self) -> &'static str {
        match self {
            Self::Upgrade => "usr/local/.kairos/control-plane-components",
            Self::Rollback => "usr/local/.kairos/control-plane-components-for-rollback",
        }
    }
}

/// A control-plane component and its default port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Component {
    name: &'static str,
    port: u16,
}

/// etcd is detected by its peer port, because kine and proxies use its client port too.
const COMPONENTS: [Component; 3] = [
    Component {
        name: "etcd",
        port: 2380,
    },
    Component {
        name: "kube-controller-manager",
        port: 10257,
    },
    Component {
        name: "kube-scheduler",
        port: 10259,
    },
];

impl fmt::Display for Component {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} (port {})", self.name, self.port)
    }
}

/// Returns the components that listen on the node now, on any address.
fn listening(node: &HostRoot) -> anyhow::Result<BTreeSet<Component>> {
    let read =
        |table| listening_ports(node, table).with_context(|| format!("failed to read /{table}"));
    let mut ports = read(IPV4_SOCKETS)?;
    // A kernel without IPv6 has no such table.
    if node.exists(IPV6_SOCKETS) {
        ports.extend(read(IPV6_SOCKETS)?);
    }
    Ok(COMPONENTS
        .into_iter()
        .filter(|component| ports.contains(&component.port))
        .collect())
}

fn listening_ports(node: &HostRoot, table: &str) -> io::Result<BTreeSet<u16>> {
    let file = File::from(node.open_file(table, OFlags::RDONLY | OFlags::NONBLOCK)?);
    let mut ports = BTreeSet::new();
    for row in BufReader::new(file.take(MAX_TABLE_BYTES)).lines() {
        ports.extend(listening_port(&row?));
    }
    Ok(ports)
}

/// Parses a row such as `1: 0100007F:2811 00000000:0000 0A …`.
fn listening_port(row: &str) -> Option<u16> {
    let columns: Vec<&str> = row.split_whitespace().collect();
    let [_, local, _, LISTEN, ..] = columns[..] else {
        return None;
    };
    let (_, port) = local.split_once(':')?;
    u16::from_str_radix(port, 16).ok()
}

/// Returns the components in a list.
fn recorded(node: &HostRoot, list: ComponentList) -> anyhow::Result<BTreeSet<Component>> {
    let names = node.read_text(list.path())?.unwrap_or_default();
    Ok(COMPONENTS
        .into_iter()
        .filter(|component| names.lines().any(|name| name == component.name))
        .collect())
}

/// Adds the components that are listening now to the upgrade's list.
pub(crate) fn record(node: &HostRoot) -> anyhow::Result<()> {
    let names: String = recorded(node, ComponentList::Upgrade)?
        .union(&listening(node)?)
        .flat_map(|component| [component.name, "\n"])
        .collect();
    let file = ComponentList::Upgrade.path();
    let path = node.join(file);
    path.parent()
        .map_or(Ok(()), fs::create_dir_all)
        .and_then(|()| write_atomically(&path, names.as_bytes()))
        .with_context(|| format!("failed to write /{file}"))
}

/// Renames the upgrade's list to the rollback's list, if it exists.
pub(crate) fn pass_to_rollback(node: &HostRoot) -> anyhow::Result<()> {
    let [from, to] = [ComponentList::Upgrade, ComponentList::Rollback].map(ComponentList::path);
    if node.exists(from) {
        fs::rename(node.join(from), node.join(to))
            .with_context(|| format!("failed to rename /{from}"))?;
    }
    Ok(())
}

/// Removes both lists.
pub(crate) fn remove_lists(node: &HostRoot) -> anyhow::Result<()> {
    [ComponentList::Upgrade, ComponentList::Rollback]
        .map(ComponentList::path)
        .into_iter()
        // On a read-only file system, it is an error even to remove a file that is missing.
        .filter(|path| node.exists(path))
        .try_for_each(|path| remove_file(&node.join(path)))
}

/// Returns how long a verification waits for the components: half of its timeout. The other half is
/// for the start of its Pod. If the verification itself timed out, the status could not name the
/// missing component.
pub(crate) fn timeout_seconds(container: &Container<'_>) -> anyhow::Result<u64> {
    let seconds: u64 = container
        .variable(ENV_VERIFY_TIMEOUT_SECONDS)?
        .parse()
        .with_context(|| format!("{ENV_VERIFY_TIMEOUT_SECONDS} is not a number"))?;
    Ok(seconds / 2)
}

/// Waits up to `seconds` for the recorded components, and returns the missing ones. Each has to
/// listen twice in a row, because one that crashes at its start may listen briefly.
pub(crate) fn wait(
    container: &Container<'_>,
    node: &HostRoot,
    list: ComponentList,
    seconds: u64,
) -> anyhow::Result<BTreeSet<Component>> {
    let expected = recorded(node, list)?;
    let mut missing = expected.clone();
    let mut logged = BTreeSet::new();
    for _ in 0..(seconds / INTERVAL_SECONDS).max(1) {
        if missing.is_empty() {
            break;
        }
        if missing != logged {
            let line = format!("waiting for {}", names(&missing));
            container.commands.log(&line);
            logged = missing;
        }
        let before = listening(node)?;
        let interval = Duration::from_secs(INTERVAL_SECONDS);
        container.kernel.sleep(interval);
        let steady = &before & &listening(node)?;
        missing = &expected - &steady;
    }
    Ok(missing)
}

fn names(components: &BTreeSet<Component>) -> String {
    components
        .iter()
        .map(Component::to_string)
        .collect::<Vec<_>>()
        .join(" and ")
}

/// Returns a sentence that says that an image has booted without these components.
pub(crate) fn describe_missing(image: &str, missing: &BTreeSet<Component>) -> String {
    format!("{image} booted, but {} did not come back.", names(missing))
}

/// Returns the warning for a list of components that cannot be read or written.
pub(crate) fn unchecked_warning(error: &anyhow::Error) -> String {
    format!("The control-plane components of the node cannot be checked: {error:#}.")
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};
    use std::path::Path;

    use super::*;

    #[test]
    fn real_socket_table_shows_only_listeners() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let client = TcpStream::connect(server).unwrap();
        let root = HostRoot::open(Path::new("/")).unwrap();
        let table = format!("proc/{}/net/tcp", std::process::id());
        let ports = listening_ports(&root, &table).unwrap();
        assert!(ports.contains(&server.port()));
        assert!(!ports.contains(&client.local_addr().unwrap().port()));
    }
}
