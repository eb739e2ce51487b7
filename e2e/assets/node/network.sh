#!/bin/sh
# Connects the network namespace of a test node to the bridge of the control plane. Its only route
# leads to the control plane, which knows the routes to the Pods of all nodes. A second call
# replaces the namespace with a new one.
set -eu
# usage: network.sh CONTROL_NAMESPACE NODE_NAMESPACE BRIDGE_PORT GATEWAY ADDRESS POD_RANGE
# GATEWAY is the address of the bridge. ADDRESS is in the same /24 network.
control=$1 node=$2 port=$3 gateway=$4 address=$5 pods=$6

bridge=$(ip -netns "$control" -oneline address show to "$gateway" | sed 's/^[0-9]*: *\([^ ]*\) .*/\1/;q')
if [ -z "$bridge" ]; then
    echo "network.sh: no device of namespace $control has the address $gateway" >&2
    exit 1
fi
if [ -e "/run/netns/$node" ]; then
    ip -netns "$control" link delete "$port"
    ip netns delete "$node"
fi
ip netns add "$node"
# The same hardware address each time, because the neighbors remember it.
card=$(printf '02:00:00:00:00:%02x' "${address##*.}")
ip link add eth0 address "$card" netns "$node" type veth peer name "$port" netns "$control"
ip -netns "$control" link set "$port" master "$bridge" up
ip -netns "$control" route replace "$pods" via "$address"
ip -netns "$node" link set lo up
ip -netns "$node" address add "$address/24" dev eth0
ip -netns "$node" link set eth0 up
ip -netns "$node" route add default via "$gateway"

# /proc/sys shows the network namespace of the process that opens the file, so this runs inside.
for namespace in "$control" "$node"; do
    nsenter --net="/run/netns/$namespace" sh -c '
        echo 1 > /proc/sys/net/ipv4/ip_forward
        for file in /proc/sys/net/ipv4/conf/*/send_redirects; do echo 0 > "$file"; done'
done
