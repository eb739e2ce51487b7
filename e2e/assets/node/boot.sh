#!/bin/sh
# The first process of a test node. Creates its root file system and starts its init system there.
# Reads NODE_DIRECTORY, NODE_NAME, NODE_LOWER (the lower directories of the overlay) and
# NODE_CGROUPS.
set -eu
node=$NODE_DIRECTORY
root=$node/root

# /proc still belongs to the machine, so this is the process id outside of the namespace. The shell
# itself opens the file, so "self" is this process.
read -r pid rest < /proc/self/stat
if [ "$$" -ne 1 ] || [ "$pid" -eq 1 ]; then
    echo "boot.sh: not the first process of a PID namespace of its own: not booting" >&2
    exit 1
fi
for group in $NODE_CGROUPS; do
    echo 0 > "$group/init/cgroup.procs"
done
# k0s uses cgroups with fixed names, such as /kubepods, so its node gets a cgroup namespace whose
# root is "init". cgroup v2 allows no process in that root.
if [ -e "$node/upper/etc/k0s" ]; then
    [ -n "${NODE_CGROUP_NAMESPACE:-}" ] || NODE_CGROUP_NAMESPACE=yes exec unshare --cgroup sh "$0"
    for group in $NODE_CGROUPS; do
        mkdir "$group/init/init"
        echo 0 > "$group/init/init/cgroup.procs"
    done
fi
echo "$NODE_NAME" > /proc/sys/kernel/hostname
cat /proc/sys/kernel/random/uuid > "$node/boot-id"

lower=$NODE_LOWER
if [ -d "$node/disk" ]; then
    . "${0%/*}/kairos.sh"
    boot_disk
    lower=${NODE_LOWER%%:*}:$disk/system
fi
# With xino, all files have one device number, by which the node agent tells what is persistent.
mount -t overlay -o "lowerdir=$lower,upperdir=$node/upper,workdir=$node/work,xino=on" node "$root"
mount -t tmpfs -o mode=755 tmpfs "$root/run"
# These files come from early boot, such as the marker files of Kairos.
if [ -d "$node/run" ]; then
    cp -R "$node/run/." "$root/run/"
fi
mount -t tmpfs tmpfs "$root/tmp"

# The state partition of a Kairos node. After an upgrade by the stand-in for kairos-agent, the node
# boots a system from there.
mkdir -p "$node/state" "$root/run/initramfs/cos-state"
[ -d "$node/disk" ] || mount --bind "$node/state" "$root/run/initramfs/cos-state"
if [ ! -d "$node/state/cOS" ]; then
    mkdir "$node/state/cOS"
    printf '%1128s%s' '' "$(cat "$node/boot-id")" > "$node/state/cOS/active.img"
fi
if [ -e "$node/state/active" ]; then
    system=active label=COS_ACTIVE
    if [ -e "$node/state/active.broken" ] || grep -qs ^boot_assessment_tentative=yes "$node/state/boot_assessment"; then
        system=passive label=COS_PASSIVE
    fi
    cp "$node/state/$system" "$root/etc/kairos-release"
    rm -f "$root/etc/kairos-image-digest"
    [ ! -e "$node/state/$system.digest" ] || cp "$node/state/$system.digest" "$root/etc/kairos-image-digest"
    echo "BOOT_IMAGE=/boot/vmlinuz console=tty1 root=LABEL=$label cos-img/filename=/cOS/$system.img" > "$node/cmdline"
    # The kubelet is Ready with a runc that fails, because containerd runs it only for a container.
    if [ -e "$node/state/$system.starts-no-pod" ]; then
        mount --bind "$root/usr/bin/false" "$root/usr/sbin/runc"
        : > "$root/run/starts-no-pod"
    fi
fi

# An overlay cannot be part of another overlay, so containers and volumes need a plain directory.
for directory in containerd kubelet k0s; do
    mkdir -p "$node/$directory" "$root/var/lib/$directory"
    mount --bind "$node/$directory" "$root/var/lib/$directory"
done

# A new sysfs shows the devices of this network namespace. The cgroups belong to the machine.
mount -t sysfs sysfs "$root/sys"
mount --rbind /sys/fs/cgroup "$root/sys/fs/cgroup"
if [ -n "${NODE_CGROUP_NAMESPACE:-}" ]; then
    for group in $NODE_CGROUPS; do
        umount "$root${group%/*}"
        mount --bind "$group/init" "$root${group%/*}"
    done
fi
if [ -e "$root/sys/class/dmi/id/product_uuid" ]; then
    mount --bind "$node/system-uuid" "$root/sys/class/dmi/id/product_uuid"
fi

# A privileged Pod gets all devices of its node, so the node must not have the disks of the machine.
mount -t tmpfs -o mode=755 tmpfs "$root/dev"
for device in null zero full random urandom tty kmsg; do
    cp -a "/dev/$device" "$root/dev/$device"
done
mkdir "$root/dev/pts" "$root/dev/shm"
mount -t devpts -o newinstance,ptmxmode=0666,mode=620 devpts "$root/dev/pts"
mount -t tmpfs tmpfs "$root/dev/shm"
echo "$NODE_NAME" > "$root/dev/node-name"
ln -s pts/ptmx "$root/dev/ptmx"
ln -s /proc/self/fd "$root/dev/fd"
if [ -d "$node/disk" ] || [ -e "$node/loop-devices" ]; then
    cp -a /dev/loop-control "$root/dev/loop-control"
    for number in $(seq 0 63); do
        mknod "$root/dev/loop$number" b 7 "$number"
    done
fi
[ ! -d "$node/disk" ] || show_disk

mount -t proc proc "$root/proc"
# Only the network settings belong to the node. All others are those of the machine, which would
# reboot at a kernel oops if the kubelet had its way. The kubelet does not start unless it can write
# these six, so it gets ordinary files.
mount --bind "$root/proc/sys" "$root/proc/sys"
mount --bind "$root/proc/sys/net" "$root/proc/sys/net"
mount -o remount,bind,ro "$root/proc/sys"
for setting in kernel/keys/root_maxbytes kernel/keys/root_maxkeys kernel/panic \
    kernel/panic_on_oops vm/overcommit_memory vm/panic_on_oom; do
    echo 0 > "$node/sysctl-${setting##*/}"
    mount --bind "$node/sysctl-${setting##*/}" "$root/proc/sys/$setting"
done
mount --bind "$node/boot-id" "$root/proc/sys/kernel/random/boot_id"
mount --bind "$node/cmdline" "$root/proc/cmdline"
# A write to this file reboots the machine, from any PID namespace.
if [ -e "$root/proc/sysrq-trigger" ]; then
    mount --bind "$root/dev/null" "$root/proc/sysrq-trigger"
fi

echo "$pid" > "$node/init.pid"
echo "booted $(date +%s) $(cat "$node/boot-id")" >> "$node/boots"

# A chroot would not be enough: `nsenter --mount --target 1` would enter the root of the machine.
# Everything that may call reboot(2) runs after this, in the PID namespace of the node.
mkdir -p "$root/old-root"
cd "$root"
pivot_root . old-root
cd /
umount --lazy /old-root
mount --make-rshared /
# These name directories of the machine, which do not exist here. runc could not run `kubectl exec`.
unset TMPDIR XDG_RUNTIME_DIR
if [ -e /sbin/init ]; then
    exec /sbin/init < /dev/null
fi
exec sh /usr/local/lib/node/init.sh < /dev/null
