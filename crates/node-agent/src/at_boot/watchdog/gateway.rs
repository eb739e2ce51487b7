//! Finds out whether a default route of the node leads anywhere.
//!
//! A gateway may ignore every request, but it has to tell its hardware address. So any request
//! will do, and the kernel's table of neighbors then has the result. A point-to-point link has no
//! such table, and counts if it is up and has received anything in this boot.
//!
//! The routes come from `/proc`. Unlike `ip route`, it has the same form for a plain route, a
//! multipath route and a nexthop object. Of several IPv4 next hops, it shows the first.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use kairos_host::commands::Commands;
use kairos_host::root::HostRoot;
use strum::IntoEnumIterator as _;

use super::rules::Gateway;
use crate::host::watchdog::plan::Uplink;

/// The flag of an ARP entry whose hardware address is known: `ATF_COM` in arp(7).
const COMPLETE_ENTRY: u32 = 0x2;
/// The flags of an interface without neighbors: `IFF_POINTOPOINT` and `IFF_NOARP` in netdevice(7).
const WITHOUT_NEIGHBORS: u32 = 0x10 | 0x80;

/// Returns the first kind of uplink that answers.
pub(super) fn first_uplink(host: &HostRoot, commands: &Commands) -> Option<Uplink> {
    let network = Network { host, commands };
    Uplink::iter().find(|uplink| network.has(*uplink))
}

/// Checks whether an uplink of the kind `needed` answers, or one of an earlier kind.
pub(super) fn check(host: &HostRoot, commands: &Commands, needed: Uplink) -> Gateway {
    let network = Network { host, commands };
    let mut earlier = Uplink::iter().take_while(|uplink| *uplink != needed);
    if network.has(needed) || earlier.any(|uplink| network.has(uplink)) {
        Gateway::Reachable
    } else {
        Gateway::Lost
    }
}

/// A default route.
#[derive(Debug, PartialEq, Eq)]
struct Route {
    interface: String,
    /// Unspecified if the route has no gateway.
    gateway: IpAddr,
}

struct Network<'a> {
    host: &'a HostRoot,
    commands: &'a Commands,
}

impl Network<'_> {
    fn has(&self, uplink: Uplink) -> bool {
        let [ipv4, ipv6] =
            ["route", "ipv6_route"].map(|table| self.read(&format!("proc/net/{table}")));
        ipv4_routes(&ipv4)
            .chain(ipv6_routes(&ipv6))
            .filter(|route| self.uplink(route) == Some(uplink))
            .any(|route| self.answers(&route, uplink))
    }

    fn uplink(&self, route: &Route) -> Option<Uplink> {
        let flags = hexadecimal(self.attribute(route, "flags").trim());
        match route.gateway {
            _ if flags.is_some_and(|flags| flags & WITHOUT_NEIGHBORS != 0) => {
                Some(Uplink::PointToPoint)
            }
            gateway if gateway.is_unspecified() => None,
            IpAddr::V4(_) => Some(Uplink::Ipv4Gateway),
            IpAddr::V6(_) => Some(Uplink::Ipv6Gateway),
        }
    }

    fn answers(&self, route: &Route, uplink: Uplink) -> bool {
        self.send_request(route);
        let is_gateway = |neighbor| neighbor == route.gateway;
        match uplink {
            Uplink::Ipv4Gateway => ipv4_neighbors(&self.read("proc/net/arp")).any(is_gateway),
            Uplink::Ipv6Gateway => {
                // `/proc` has no such table.
                let table = self.commands.probe("ip", &[&"-6", &"neigh", &"show"]);
                ipv6_neighbors(&table.stdout).any(is_gateway)
            }
            Uplink::PointToPoint => ["carrier", "statistics/rx_packets"].iter().all(|name| {
                let number = self.attribute(route, name).trim().parse::<u64>();
                number.is_ok_and(|number| number > 0)
            }),
        }
    }

    fn send_request(&self, Route { interface, gateway }: &Route) {
        let url = match gateway {
            _ if gateway.is_unspecified() => return,
            IpAddr::V4(address) => format!("http://{address}/"),
            IpAddr::V6(address) if address.is_unicast_link_local() => {
                format!("http://[{address}%25{interface}]/")
            }
            IpAddr::V6(address) => format!("http://[{address}]/"),
        };
        #[rustfmt::skip]
        self.commands.probe("curl", &[
            &"--disable", &"--globoff", &"--silent", &"--max-time", &"5", &"--noproxy", &"*",
            &"--output", &"/dev/null", &url,
        ]);
    }

    fn attribute(&self, route: &Route, name: &str) -> String {
        self.read(&format!("sys/class/net/{}/{name}", route.interface))
    }

    fn read(&self, path: &str) -> String {
        let bytes = fs::read(self.host.join(path)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

fn hexadecimal(text: &str) -> Option<u32> {
    u32::from_str_radix(text.trim_start_matches("0x"), 16).ok()
}

/// Returns the default routes in `/proc/net/route`.
fn ipv4_routes(table: &str) -> impl Iterator<Item = Route> {
    table.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [interface, "00000000", gateway, _, _, _, _, "00000000", ..] = fields[..] else {
            return None;
        };
        Some(Route {
            interface: interface.to_owned(),
            // The kernel prints the bytes of the address as a number of its own byte order.
            gateway: Ipv4Addr::from(hexadecimal(gateway)?.to_ne_bytes()).into(),
        })
    })
}

/// Returns the default routes in `/proc/net/ipv6_route`.
fn ipv6_routes(table: &str) -> impl Iterator<Item = Route> {
    table.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, "00", _, _, gateway, _, _, _, _, interface] = fields[..] else {
            return None;
        };
        Some(Route {
            interface: interface.to_owned(),
            gateway: Ipv6Addr::from(u128::from_str_radix(gateway, 16).ok()?).into(),
        })
    })
}

/// Returns the addresses in `/proc/net/arp` whose hardware address is known.
fn ipv4_neighbors(table: &str) -> impl Iterator<Item = IpAddr> {
    table.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        let address = fields.next()?.parse().ok()?;
        (hexadecimal(fields.nth(1)?)? & COMPLETE_ENTRY != 0).then_some(address)
    })
}

/// The same for the output of `ip neigh`, from iproute2 or busybox.
fn ipv6_neighbors(table: &str) -> impl Iterator<Item = IpAddr> {
    table.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        let address = fields.next()?.parse().ok()?;
        fields.any(|field| field == "lladdr").then_some(address)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(addresses: impl Iterator<Item = IpAddr>) -> Vec<String> {
        addresses.map(|address| address.to_string()).collect()
    }

    /// The lines are those of Linux 6.18. `default via 10.0.0.1` looks the same as the first next
    /// hop of a multipath route, as a nexthop object, and as a group of them.
    #[test]
    fn finds_only_gateways_of_default_routes() {
        let table =
            "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t0400000A\t0003\t0\t0\t0\t00000080\t0\t0\t0
eth0\t00000000\t00000000\t0001\t0\t0\t0\t00000000\t0\t0\t0
eth0\t00000000\t0200000A\t0003\t0\t0\t100\t00000000\t0\t0\t0
eth0\t00000000\t0100000A\t0003\t0\t0\t200\t00000000\t0\t0\t0
eth0\t0000000A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
eth0\t0000090A\t0300000A\t0003\t0\t0\t0\t0000FFFF\t0\t0\t0
";
        let gateways = ipv4_routes(table).map(|route| route.gateway);
        assert_eq!(texts(gateways), ["0.0.0.0", "10.0.0.2", "10.0.0.1"]);
    }

    #[test]
    fn finds_ipv6_default_routes() {
        let any = "0".repeat(32);
        let [network, router] = ["0", "1"].map(|end| format!("fd{end:0>30}"));
        let table = format!(
            "{network} 40 {any} 00 {any} 00000100 00000001 00000000 00000001     eth0
{any} 00 {any} 00 {router} 00000400 00000002 00000000 00000003     eth0\n"
        );
        let gateways = ipv6_routes(&table).map(|route| route.gateway);
        assert_eq!(texts(gateways), ["fd00::1"]);
    }

    #[test]
    fn incomplete_entry_is_no_neighbor() {
        let table = "IP address       HW type     Flags       HW address            Mask     Device
10.0.0.2         0x1         0x0         00:00:00:00:00:00     *        eth0
10.0.0.1         0x1         0x6         02:00:00:00:00:01     *        eth0
10.0.0.3         0x1         0x2         02:00:00:00:00:03     *        eth0
";
        assert_eq!(texts(ipv4_neighbors(table)), ["10.0.0.1", "10.0.0.3"]);
    }
}
