//! Forwards TCP connections from loopback into a network namespace.

use std::fs::File;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::thread;
use std::time::Duration;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::binaries::server_binary;
use crate::supervisor::{Process, Supervisor};

/// Forwards connections from `listen` on loopback to `to` in the namespace.
pub(crate) fn forward(
    supervisor: &Supervisor,
    namespace: &str,
    listen: SocketAddr,
    to: SocketAddr,
) -> anyhow::Result<()> {
    let argv = [
        server_binary()?,
        "forward".to_owned(),
        format!("--network-namespace={namespace}"),
        format!("--listen={listen}"),
        format!("--to={to}"),
    ];
    let log = supervisor.directory().join("forward.log");
    supervisor
        .spawn(&Process::new("forward", argv, log))
        .map(drop)
}

/// Moves the calling thread into the network namespace `/run/netns/NAME`.
pub fn enter_network_namespace(name: &str) -> io::Result<()> {
    let file = File::open(Path::new("/run/netns").join(name))?;
    Ok(move_into_link_name_space(
        file.as_fd(),
        Some(LinkNameSpaceType::Network),
    )?)
}

/// Listens on `listen` in the caller's network namespace and forwards each connection to `to`
/// inside the other one. Returns only on failure.
pub fn serve_forwarder(
    listen: SocketAddr,
    network_namespace: &str,
    to: SocketAddr,
) -> io::Result<()> {
    // A socket stays in the network namespace in which it was created, so bind the listener first.
    // Threads that start later inherit the namespace that this thread enters.
    let listener = TcpListener::bind(listen)?;
    enter_network_namespace(network_namespace)?;
    for connection in listener.incoming() {
        let inbound = match connection {
            Ok(connection) => connection,
            Err(error) => {
                eprintln!("failed to accept on {listen}: {error}");
                thread::sleep(Duration::from_millis(100));
                continue;
            }
        };
        thread::spawn(move || {
            if let Err(error) = carry(&inbound, to) {
                eprintln!("connection to {to} ended: {error}");
            }
        });
    }
    Ok(())
}

fn carry(inbound: &TcpStream, to: SocketAddr) -> io::Result<()> {
    let outbound = TcpStream::connect_timeout(&to, Duration::from_secs(5))?;
    inbound.set_nodelay(true)?;
    outbound.set_nodelay(true)?;
    thread::scope(|scope| {
        scope.spawn(|| one_way(inbound, &outbound));
        one_way(&outbound, inbound);
    });
    Ok(())
}

/// Copies until EOF, then closes the sink for writing. An error closes both directions.
fn one_way(mut source: &TcpStream, mut sink: &TcpStream) {
    let copied = io::copy(&mut source, &mut sink);
    let how = if copied.is_ok() {
        Shutdown::Write
    } else {
        Shutdown::Both
    };
    sink.shutdown(how).ok();
    if copied.is_err() {
        source.shutdown(Shutdown::Both).ok();
    }
}
