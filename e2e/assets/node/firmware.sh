#!/bin/sh
# Boots a test node, and boots it again after each reboot. After any other end, the node stays off
# until the file power-on appears in its directory. With the file stay-off, it does so after a
# reboot too.
set -eu
node=$NODE_DIRECTORY
here=${0%/*}

# Removes the cgroups of the last boot and creates new ones. Processes of the node run in the group
# "init", because cgroup v2 allows no processes next to child groups.
fresh_cgroups() {
    for group in $NODE_CGROUPS; do
        parent=${group%/*}
        if [ -d "$group" ]; then
            find "$group" -mindepth 1 -depth -type d -exec rmdir {} + || true
        fi
        mkdir -p "$group"
        if [ -e "$parent/cgroup.controllers" ]; then
            # cgroup v2. Each level must pass its controllers on. run.sh restores the machine's list.
            (set -C; cat "$parent/cgroup.subtree_control" > /run/kairos-operator-e2e.cgroup) 2> /dev/null || true
            # shellcheck disable=SC2013 # The file is one line of words.
            for controller in $(cat "$parent/cgroup.controllers"); do
                echo "+$controller" > "$parent/cgroup.subtree_control" || true
                echo "+$controller" > "$group/cgroup.subtree_control" || true
            done
        elif [ -e "$parent/cpuset.cpus" ]; then
            # cgroup v1. A new cpuset is empty, and no process can enter an empty one.
            cat "$parent/cpuset.cpus" > "$group/cpuset.cpus"
            cat "$parent/cpuset.mems" > "$group/cpuset.mems"
            echo 1 > "$group/cgroup.clone_children"
        fi
        mkdir -p "$group/init"
        # The kubelet and containerd go before Pods, which may use more CPU than the machine has.
        if [ -e "$group/init/cpu.weight" ]; then
            echo 10000 > "$group/init/cpu.weight"
        elif [ -e "$group/init/cpu.shares" ]; then
            echo 262144 > "$group/init/cpu.shares"
        fi
    done
}

while :; do
    fresh_cgroups
    rm -f "$node/power-on"
    # The sockets of the last boot would still close their connections, which a new kernel cannot.
    if [ -e "$node/upper/etc/node/member" ]; then
        # shellcheck disable=SC2086 # A list of arguments.
        sh "$here/network.sh" $NODE_NETWORK
    fi
    status=0
    # The node is killed when unshare exits (--kill-child), and unshare when this script exits
    # (--pdeathsig).
    setpriv --pdeathsig KILL nsenter --net="/run/netns/$NODE_NAMESPACE" \
        unshare --mount --pid --fork --uts --ipc --kill-child=KILL \
        --propagation private sh "$here/boot.sh" || status=$?
    rm -f "$node/init.pid"
    # Some versions of unshare do not report that their child was killed.
    if [ -e "$node/power-cut" ]; then
        rm "$node/power-cut"
        status=137
    fi
    echo "ended $status" >> "$node/boots"
    # In a PID namespace, reboot(2) with RESTART kills the init process with SIGHUP: 128 + 1.
    if [ "$status" -eq 129 ] && [ ! -e "$node/stay-off" ]; then
        continue
    fi
    until [ -e "$node/power-on" ]; do
        sleep 0.2
    done
done
