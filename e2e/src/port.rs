//! Ports for servers that cannot pick a free port and report it.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

use anyhow::Context;

/// Attempts to find a free port.
const ATTEMPTS: u32 = 1000;

/// A loopback port for a server that starts later. No other test gets the port until this value is
/// dropped, even while the server restarts.
#[derive(Debug)]
pub struct Port {
    /// The address with this port.
    pub address: SocketAddr,
    /// TCP and UDP have separate ports, so the server can still listen.
    _reservation: UdpSocket,
}

impl Port {
    /// Reserves a free port, below the range that outgoing connections use.
    pub fn reserve() -> anyhow::Result<Self> {
        (0..ATTEMPTS)
            .find_map(|_| {
                let port = fastrand::u16(15_000..30_000);
                let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
                let reservation = UdpSocket::bind(address).ok()?;
                TcpListener::bind(address).ok()?;
                Some(Self {
                    address,
                    _reservation: reservation,
                })
            })
            .context("failed to find a free port on loopback: end some servers on this machine")
    }
}
