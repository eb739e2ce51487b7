#!/bin/sh
# Stands in for mke2fs, debugfs and e2fsck, which a minimal system lacks. A file system is a header
# with an ID where ext2 has its UUID, followed by a tar archive. The test
# `real_e2fsprogs_give_same_results` checks this script against the real commands.
set -eu
PATH=$MACHINE_PATH
case "${0##*/} $*" in
"mke2fs -q -t ext2 -d "*)
    read -r id < /proc/sys/kernel/random/uuid
    { printf '%-1128s%-920s' intact "$id" && tar -c -C "$5" .; } > "$6"
    truncate -s "$7" "$6"
    ;;
"debugfs -w -R zap_block "*) printf broken 1<> "$4" ;;
# The real one also succeeds if it finds no such file.
"debugfs -R cat "*) tail -c +2049 "$3" | tar -xO ".${2#cat }" || true ;;
"e2fsck -fn "*) [ "$(head -c 6 "$2")" = intact ] ;;
*) echo "the stand-in does not support: ${0##*/} $*" >&2 && exit 1 ;;
esac
