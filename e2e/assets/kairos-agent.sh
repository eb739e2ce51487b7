#!/bin/sh
# Stands in for kairos-agent in test images. It accepts only command lines that the real one gets.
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

case "$*" in
"upgrade --help")
    echo "   --source value  --recovery  --exclude-path value"
    exit
    ;;
"config get upgrade")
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
