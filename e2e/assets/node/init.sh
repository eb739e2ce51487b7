#!/bin/sh
# The init system of a test node. It keeps containerd, kubelet and kube-proxy running. `reboot` and
# `poweroff` of busybox send SIGTERM and SIGUSR2 to it.
set -u
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
trap 'stop_watchdog; unplug_member; stop_containers; busybox reboot -f' TERM
trap 'stop_watchdog; busybox poweroff -f' USR2

# Stops the rollback watchdog as systemd does, if stages.sh has started it. Otherwise, it would count
# the boot as a crash.
stop_watchdog() {
    kill "${watchdog:-}" 2> /dev/null || return 0
    (sleep 90 && kill -KILL "$watchdog") &
    wait "$watchdog"
}

# A member of the control plane goes silent, so that its clients get neither a FIN nor a RST.
unplug_member() {
    [ ! -e /etc/node/member ] || ip link set eth0 down
}

# Stops the containers as systemd does at shutdown, if a test has given the node a systemctl: by
# SIGTERM, and after a timeout by SIGKILL. Writes the names of those that ignored SIGTERM.
stop_containers() {
    [ -e /usr/bin/systemctl ] || return 0
    echo stopping > /run/system-state
    own=$(readlink /proc/1/ns/mnt)
    left=''
    for process in /proc/[0-9]*; do
        [ "$(readlink "$process/ns/mnt")" = "$own" ] || left="$left ${process#/proc/}"
    done
    # shellcheck disable=SC2086 # A list of process IDs.
    kill $left
    sleep 5
    for process in $left; do
        cat "/proc/$process/comm"
    done > /var/log/killed-at-shutdown
}

# The network namespace stays the same after a reboot, but a real kernel starts with empty tables
# and without the links of Pods.
ip link set lo up
for link in /sys/class/net/veth*; do
    ip link delete "${link##*/}" 2> /dev/null || true
done
for table in filter nat mangle; do
    iptables --table "$table" --flush
    iptables --table "$table" --delete-chain
done
# A packet to a Service that kube-proxy has no rule for yet would leave a conntrack entry without
# NAT, and fail the next connection from its port for two minutes. A dropped one leaves none.
# kube-proxy inserts its own rules above this one, so a Service without endpoints still refuses.
iptables --append FORWARD --destination 10.96.0.0/16 --jump DROP

supervise() {
    log=/var/log/$1.log
    while :; do
        "$@" >> "$log" 2>&1 < /dev/null
        echo "$1 exited with status $?, restarting it" >> "$log"
        sleep "${restart_seconds:-1}"
    done
}

if [ -e /etc/node/kairos ]; then
    hook='"hooks": {"createContainer": [{"path": "/usr/local/lib/node/cmdline.sh"}]},'
    ctr oci spec | sed "1s|{|{$hook|" > /etc/containerd/base.json
fi
# As the unit of containerd 2 does. Tools that assume 1048576 open files fail on such nodes.
# shellcheck disable=SC3045 # dash and busybox have both options.
[ "$(ulimit -Hn)" -le 524288 ] || ulimit -n 524288
[ ! -e /etc/node/stages.sh ] || . /etc/node/stages.sh
name=$(cat /etc/hostname)
if [ -e /etc/k0s ]; then
    . /usr/local/lib/node/k0s.sh
else
    supervise containerd --config /etc/containerd/config.toml --log-level info &
    until [ -S /run/containerd/containerd.sock ]; do
        sleep 0.1
    done
    [ ! -e /etc/node/member ] || . /usr/local/lib/node/member.sh
    # shellcheck disable=SC2046 # A list of flags.
    supervise kubelet --config /etc/kubernetes/kubelet.yaml --kubeconfig /etc/kubernetes/kubelet.kubeconfig \
        --hostname-override "$name" --node-ip "$(cat /etc/node/address)" \
        $(cat /etc/systemd/kubelet.flags /run/kubelet.flags 2> /dev/null) &
fi
supervise kube-proxy --config /etc/kubernetes/kube-proxy.yaml --hostname-override "$name" &
[ ! -e /etc/node/stages.sh ] || run_late_stages &

# Reaps orphans.
while :; do
    wait
    sleep 1
done
