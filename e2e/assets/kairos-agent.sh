#!/bin/sh
# Stands in for kairos-agent v4.9.3 in test images, or for an old one if the image has no
# KAIROS_INIT_VERSION. It accepts only command lines that the real one gets.
# docs/decisions/test-clusters.md describes the files that it writes.
set -eu
state=/run/initramfs/cos-state

fail() {
    echo "kairos-agent: $*" >&2
    exit 1
}

# usage: copy_digest ROOT SYSTEM
copy_digest() {
    rm -f "$state/$2.digest"
    [ ! -e "$1/etc/kairos-image-digest" ] || cp "$1/etc/kairos-image-digest" "$state/$2.digest"
}

# usage: init_version ROOT
init_version() {
    sed -n 's/^KAIROS_INIT_VERSION=//p' "$1/etc/kairos-release" | tr -d '"'
}

# The real one makes these checks only after the drain, so the preflight has to foresee them.
check_version_and_space() {
    running=$(init_version "$HOST_DIR")
    oldest=$(printf '%s\n' "$running" "$own_version" | sort -V | head -n 1)
    [ -n "$running" ] && [ "$oldest" = "$running" ] || fail "refusing a downgrade from $running"
    [ "$system" = active ] || return 0
    available=$(df -Pk "$state" | awk 'END { print $4 }')
    [ "$available" -ge "$(du -k "$state/cOS/active.img" | cut -f 1)" ] ||
        fail "not enough free space on the state partition"
}

own_version=$(init_version '')
case "$*" in
"upgrade --help")
    echo "   --source value  --recovery  --exclude-path value"
    exit
    ;;
"help upgrade-finalize")
    [ -n "$own_version" ] || fail "No help topic for 'upgrade-finalize'"
    echo "   --context-file string"
    exit
    ;;
"upgrade --source dir:/dev/null/none")
    # The real one says this if the cloud configs have an admin user.
    fail "failed calculating size: stat /dev/null/none: not a directory"
    ;;
esac
all=$(printf '%s|' "$@" | tr '\n' '/')

[ "${1:-}" != --debug ] || shift
[ "${1:-}" = upgrade ] || fail "unknown command line $all"
shift
system=active
if [ "${1:-}" = --recovery ]; then
    system=recovery
    shift
fi
[ "${1:-} ${2:-}" = "--source dir:/tmp/image" ] || fail "no source dir:/tmp/image in $all"
shift 2
case $all in
*"--exclude-path|/oem/grubenv|--exclude-path|/etc/hostname|"*) ;;
*) fail "the container's own files are not left out in $all" ;;
esac
while [ "$#" -gt 0 ]; do
    [ "$1" = --exclude-path ] && [ "$#" -ge 2 ] || fail "unknown option $1 in $all"
    shift 2
done
[ -e /tmp/image/etc/stand-in ] || fail "the source is not the image"
! grep -v localhost /tmp/image/etc/hosts || fail "/etc/hosts of the source is the container's"
! grep ' /tmp/image/' /proc/mounts || fail "the source has mounts of the container"
grep -q ' /etc/resolv.conf ' /proc/mounts || fail "there is no DNS"
[ "$(id -u)" = 0 ] || fail "not root"
[ -e /dev/node-name ] || fail "/dev is not the node's"
[ -d "$state" ] || fail "/run is not the node's: no state partition"
# An upgrade reads the node's cloud configs, and goes on after an invalid one.
if cat "$HOST_DIR"/oem/*.yaml 2> /dev/null | grep -A 1 '^upgrade:' | grep -q 'recovery: true'; then
    system=recovery
fi
[ -z "$own_version" ] || check_version_and_space

echo "$all" >> "$state/calls"
case $(cat /etc/stand-in) in
works)
    defect=''
    [ ! -e /etc/upgrade-seconds ] || sleep "$(cat /etc/upgrade-seconds)"
    ;;
falls-back) defect=broken ;;
starts-no-pod) defect=starts-no-pod ;;
fails)
    # The real one logs the output of rsync, and ends with no more than its exit status.
    echo "2026-12-30T04:00:00Z ERR rsync finished with errors: exit status 11, sending incremental file list"
    echo 'rsync: [receiver] write failed on "/run/cos/transition/usr/bin/k3s": No space left on device (28)'
    printf '1 error occurred:\n\t* exit status 11\n\n'
    exit 1
    ;;
*) fail "no behavior in /etc/stand-in" ;;
esac
if [ "$system" = active ]; then
    cp "$HOST_DIR/etc/kairos-release" "$state/passive"
    copy_digest "$HOST_DIR" passive
    rm -f "$state/active.broken" "$state/active.starts-no-pod"
    [ -z "$defect" ] || : > "$state/active.$defect"
    # The real one keeps the running system if the kernel command line says that it is the passive
    # one. The node agent says so after an earlier upgrade in this boot.
    if ! grep -q COS_PASSIVE "$HOST_DIR/proc/cmdline" && [ ! -e /run/stand-in-upgraded ]; then
        mv "$state/cOS/active.img" "$state/cOS/passive.img"
        rm -rf "$state/passive.systemd"
        [ ! -e "$state/active.systemd" ] || mv "$state/active.systemd" "$state/passive.systemd"
    fi
    rm -rf "$state/active.systemd"
    [ ! -e /tmp/image/etc/systemd ] || cp -a /tmp/image/etc/systemd "$state/active.systemd"
    : > /run/stand-in-upgraded
    # The ID of a system is where an ext2 file system has its UUID.
    printf '%1128s%s' '' "$(cat /proc/sys/kernel/random/uuid)" > "$state/cOS/active.img"
    : > "$state/grub_boot_assessment"
    echo enable_boot_assessment=yes > "$state/boot_assessment"
fi
cp /etc/kairos-release "$state/$system.transition"
copy_digest '' "$system"
sync
mv "$state/$system.transition" "$state/$system"
echo "upgraded the $system system"
