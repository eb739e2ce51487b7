#!/bin/sh
# Stands in for mount and grub-editenv on a node whose systems the stand-in for kairos-agent writes,
# so that the node agent can roll it back.
set -eu
case "${0##*/} $*" in
"grub-editenv "*" set "*)
    file=$1
    shift 2
    printf '%s\n' "$@" > "$file"
    ;;
"mount -o ro,loop "*/cOS/passive.img*)
    /usr/bin/mount -t tmpfs passive "$4"
    mkdir "$4/etc"
    cp "${3%/cOS/*}/passive" "$4/etc/kairos-release"
    ;;
# The state partition is a directory, so this would remount a file system of the machine.
"mount -o remount,"*/cos-state) ;;
"mount "*) exec /usr/bin/mount "$@" ;;
*) exit 1 ;;
esac
