//! The watchdog of a control-plane node whose way out is not an IPv4 gateway.

use crate::faults::assert_has_fallen_back;
use crate::machine::Machine;
use crate::{LIMIT, NETWORK, leaves_alone, upgraded};

const ANY: &str = "00000000000000000000000000000000 00";
const ROUTER: &str = "fe80::1 dev eth0 lladdr 02:00:00:00:00:01 router REACHABLE\n";
const RECEIVED: &str = "sys/class/net/ppp0/statistics/rx_packets";

fn add_ipv6(machine: &Machine) {
    let routes = format!(
        "{ANY} {ANY} fe800000000000000000000000000001 00000400 00000002 00000000 00450003     eth0
{ANY} {ANY} 00000000000000000000000000000000 ffffffff 00000001 00000000 00200200       lo\n"
    );
    machine.write("proc/net/ipv6_route", &routes);
    machine.write("neighbors", ROUTER);
}

/// Adds a default route through `ppp0`. `gateway` is its peer in hexadecimal.
fn add_link(machine: &Machine, gateway: &str) {
    let route = format!("ppp0\t00000000\t{gateway}\t0001\t0\t0\t0\t00000000\t0\t0\t0\n");
    machine.write("proc/net/route", &(machine.read("proc/net/route") + &route));
    machine.write("sys/class/net/ppp0/flags", "0x1091\n");
    machine.write("sys/class/net/ppp0/carrier", "1\n");
    machine.write(RECEIVED, "12\n");
}

/// Returns a machine that has had only this network at its trial.
fn armed_with(add: impl Fn(&Machine)) -> Machine {
    let machine = upgraded("0 joined");
    machine.write("proc/net/route", "");
    add(&machine);
    machine.arm(LIMIT);
    machine
}

fn assert_is_cut_off(machine: &Machine) {
    let (_, output) = machine.boot();
    assert_eq!(machine.read(NETWORK), "lost\n");
    assert_has_fallen_back(machine, &output);
}

fn assert_is_connected(machine: &Machine) {
    let (_, output) = machine.boot();
    assert_eq!(machine.read(NETWORK), "reachable\n");
    leaves_alone(machine, &output);
}

#[test]
fn ipv6_gateway_has_to_answer() {
    let machine = armed_with(add_ipv6);
    assert_is_connected(&machine);
    let probed = machine.read("probed");
    assert!(probed.ends_with("http://[fe80::1%25eth0]/\n"), "{probed}");
    for (path, text) in [
        ("neighbors", "fe80::1 dev eth0 router FAILED\n"),
        ("neighbors", &ROUTER.replace("::1", "::12")),
        ("proc/net/ipv6_route", ""),
    ] {
        let machine = armed_with(add_ipv6);
        machine.write(path, text);
        assert_is_cut_off(&machine);
    }
}

#[test]
fn point_to_point_link_has_to_receive() {
    for gateway in ["00000000", "4040400A"] {
        assert_is_connected(&armed_with(|machine| add_link(machine, gateway)));
    }
    for (path, text) in [
        ("proc/net/route", ""),
        ("sys/class/net/ppp0/carrier", "0\n"),
        (RECEIVED, "0\n"),
    ] {
        let machine = armed_with(|machine| add_link(machine, "00000000"));
        machine.write(path, text);
        assert_is_cut_off(&machine);
    }
}

/// The guide of k3s for air-gapped nodes adds a default route through a dummy interface.
#[test]
fn route_that_leads_nowhere_is_not_needed() {
    let machine = armed_with(|machine| {
        add_link(machine, "FF7100CB");
        machine.write("sys/class/net/ppp0/flags", "0x83\n");
        machine.write(RECEIVED, "0\n");
    });
    let (_, output) = machine.boot();
    leaves_alone(&machine, &output);
}

/// Router advertisements and a modem keep working when the IPv4 address is wrong.
#[test]
fn other_uplinks_do_not_hide_lost_ipv4_gateway() {
    let machine = upgraded("0 joined");
    add_ipv6(&machine);
    add_link(&machine, "00000000");
    machine.arm(LIMIT);
    machine.write("proc/net/arp", "");
    assert_is_cut_off(&machine);
}

#[test]
fn node_may_move_to_ipv4_gateway() {
    let machine = armed_with(|machine| add_link(machine, "00000000"));
    machine.write("proc/net/route", &upgraded("").read("proc/net/route"));
    assert_is_connected(&machine);
}
