//! Finds the control-plane components of a node by the ports on which they listen, and keeps a list
//! of them across a reboot.
//!
//! A new image can break etcd or the scheduler while the kubelet is Ready. The components need not
//! be Pods, so the API may not show this. Before an upgrade writes the image, [`record`] therefore
//! saves the names of the components that are listening. After the reboot, [`wait`] expects each of
//! them to listen again.
//!
//! An open port is not enough. k3s runs all components in one process, so if one of them is broken,
//! the process opens all ports, exits a few seconds later, and is started again (k3s#12639). A
//! component therefore has to keep the same socket, which its inode identifies, for
//! [`STEADY_SECONDS`]. A restart only starts that count again, because a good server may restart
//! once, for example when it loses a leader election. There is no shortcut for a server that has
//! been up for long: Linux does not record the age of a socket, and the age of its process says
//! nothing, because k3s can wait for minutes before it starts the component that ends it.
//!
//! The list has to survive a failed upgrade. If v2 breaks the scheduler and the node is then
//! upgraded to v3, the running system no longer has a scheduler, but v3 must bring it back. So
//! while a node is unverified, an upgrade only adds to the list, and a rollback takes the list
//! over. Otherwise, an upgrade starts a new list, because the user may have turned a component off.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read as _};
use std::time::Duration;
use std::{fmt, io};

use anyhow::Context as _;
use api_types::names::ENV_VERIFY_TIMEOUT_SECONDS;
use kairos_host::root::HostRoot;
use rustix::fs::OFlags;

use crate::host::files::{remove_file, write_atomically};
use crate::steps::container::Container;

/// The TCP sockets of the node. /proc/net would show those of this Pod.
const IPV4_SOCKETS: &str = "proc/1/net/tcp";
const IPV6_SOCKETS: &str = "proc/1/net/tcp6";
/// Enough for 20,000 sockets. The kernel lists listening sockets first.
const MAX_TABLE_BYTES: u64 = 4 << 20;
/// `TCP_LISTEN` in the column `st` of a socket table.
const LISTEN: &str = "0A";
/// Seconds between two reads of the ports on which the node listens.
const INTERVAL_SECONDS: u64 = 3;
/// How long a component has to keep its socket. It is a sixth of the minimum of
/// `verifyTimeoutSeconds`.
const STEADY_SECONDS: u64 = 30;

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

/// Why a component does not count as back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// It has not listened in time.
    Absent,
    /// It has listened, but has closed its socket again.
    Unsteady,
}

/// The components that are not back.
pub(crate) type Faults = BTreeMap<Component, Fault>;

/// A listening TCP socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Socket {
    port: u16,
    /// A socket that is opened again gets another inode.
    inode: u64,
}

/// Returns the sockets on which the node listens now, on any address.
fn listening(node: &HostRoot) -> anyhow::Result<BTreeSet<Socket>> {
    let read =
        |table| listening_sockets(node, table).with_context(|| format!("failed to read /{table}"));
    let mut sockets = read(IPV4_SOCKETS)?;
    // A kernel without IPv6 has no such table.
    if node.exists(IPV6_SOCKETS) {
        sockets.extend(read(IPV6_SOCKETS)?);
    }
    Ok(sockets)
}

fn listening_sockets(node: &HostRoot, table: &str) -> io::Result<BTreeSet<Socket>> {
    let file = File::from(node.open_file(table, OFlags::RDONLY | OFlags::NONBLOCK)?);
    let mut sockets = BTreeSet::new();
    for row in BufReader::new(file.take(MAX_TABLE_BYTES)).lines() {
        sockets.extend(listening_socket(&row?));
    }
    Ok(sockets)
}

/// Parses a row such as `1: 0100007F:2811 00000000:0000 0A …`, whose tenth column is the inode.
fn listening_socket(row: &str) -> Option<Socket> {
    let columns: Vec<&str> = row.split_whitespace().collect();
    let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] = columns[..] else {
        return None;
    };
    let (_, port) = local.split_once(':')?;
    Some(Socket {
        port: u16::from_str_radix(port, 16).ok()?,
        inode: inode.parse().ok()?,
    })
}

/// What the reads of the socket tables have shown so far. Times are seconds since the first read.
#[derive(Default)]
struct History {
    /// Maps each socket of the last read to the time since which it has been open in every read.
    open: BTreeMap<Socket, u64>,
    /// The ports on which a socket has been closed.
    closed: BTreeSet<u16>,
}

impl History {
    fn add_read(&mut self, sockets: BTreeSet<Socket>, now: u64) {
        let closed = self.open.extract_if(.., |old, _| !sockets.contains(old));
        self.closed.extend(closed.map(|(socket, _)| socket.port));
        for socket in sockets {
            self.open.entry(socket).or_insert(now);
        }
    }

    /// Returns the components that have no socket which has been open since `time`. One socket is
    /// enough, although a component may listen on several addresses.
    fn not_up_since(&self, components: &BTreeSet<Component>, time: u64) -> Faults {
        components
            .iter()
            .filter(|component| {
                !self
                    .open
                    .iter()
                    .any(|(socket, since)| socket.port == component.port && *since <= time)
            })
            .map(|component| (*component, self.fault(*component)))
            .collect()
    }

    fn fault(&self, component: Component) -> Fault {
        if self.closed.contains(&component.port) {
            Fault::Unsteady
        } else {
            Fault::Absent
        }
    }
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
    let earlier = recorded(node, ComponentList::Upgrade)?;
    let sockets = listening(node)?;
    let names: String = COMPONENTS
        .into_iter()
        .filter(|component| {
            earlier.contains(component)
                || sockets.iter().any(|socket| socket.port == component.port)
        })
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

/// Returns how long a verification waits for the components to listen: half of its timeout. The
/// other half is for the start of its Pod, and for [`STEADY_SECONDS`]. If the verification itself
/// timed out, the status could not name the missing component.
pub(crate) fn timeout_seconds(container: &Container<'_>) -> anyhow::Result<u64> {
    let seconds: u64 = container
        .variable(ENV_VERIFY_TIMEOUT_SECONDS)?
        .parse()
        .with_context(|| format!("{ENV_VERIFY_TIMEOUT_SECONDS} is not a number"))?;
    Ok(seconds / 2)
}

/// Waits for the recorded components, and returns those that are not back. Each has to open a
/// socket within `seconds`, and keep it for [`STEADY_SECONDS`], so the wait can take their sum. If
/// `seconds` is 0, it reads the ports once, and does not wait.
pub(crate) fn wait(
    container: &Container<'_>,
    node: &HostRoot,
    list: ComponentList,
    seconds: u64,
) -> anyhow::Result<Faults> {
    let expected = recorded(node, list)?;
    if expected.is_empty() {
        return Ok(Faults::new());
    }
    let steady_seconds = STEADY_SECONDS.min(seconds);
    container.commands.log(&format!(
        "waiting for {} to listen for {steady_seconds} s",
        names(expected.iter())
    ));
    let mut history = History::default();
    let mut now = 0;
    loop {
        history.add_read(listening(node)?, now);
        let is_steady = now
            .checked_sub(steady_seconds)
            .is_some_and(|time| history.not_up_since(&expected, time).is_empty());
        if is_steady {
            return Ok(Faults::new());
        }
        let late = history.not_up_since(&expected, seconds);
        if now >= seconds && !late.is_empty() {
            return Ok(late);
        }
        let interval = Duration::from_secs(INTERVAL_SECONDS);
        container.kernel.sleep(interval);
        now += INTERVAL_SECONDS;
    }
}

fn names<'a>(components: impl Iterator<Item = &'a Component>) -> String {
    components
        .map(Component::to_string)
        .collect::<Vec<_>>()
        .join(" and ")
}

/// Returns a sentence that says that an image has booted without these components.
pub(crate) fn describe_missing(image: &str, missing: &Faults) -> String {
    let clauses: Vec<String> = [
        (Fault::Absent, "did not come back"),
        (Fault::Unsteady, "did not stay up"),
    ]
    .into_iter()
    .filter_map(|(fault, verb)| {
        let affected = missing.iter().filter(|(_, found)| **found == fault);
        let names = names(affected.map(|(component, _)| component));
        (!names.is_empty()).then(|| format!("{names} {verb}"))
    })
    .collect();
    format!("{image} booted, but {}.", clauses.join(", and "))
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
        let sockets = listening_sockets(&root, &table).unwrap();
        assert!(sockets.contains(&Socket {
            port: server.port(),
            inode: rustix::fs::fstat(&listener).unwrap().st_ino,
        }));
        let client_port = client.local_addr().unwrap().port();
        assert!(sockets.iter().all(|socket| socket.port != client_port));
    }

    #[test]
    fn samples_survive() {
        let names = COMPONENTS.map(|component| component.name);
        contracts::samples::check_words("control-plane-component", names);
    }
}
