# shellcheck shell=sh disable=SC2086,SC2154
# Puts back the files of /oem with which a boot does not get as far as the watchdog.
[ -e "$copy" ] || exit 0
case $1 in
rootfs) [ -e "$count" ] && read -r boots < "$count" && [ "$boots" -ge 3 ] || exit 0 ;;
*) [ ! -e "$binary" ] || exit 0 ;;
esac
[ -e /run/cos/active_mode ] || [ -e /run/cos/passive_mode ] || exit 0
set -f
rsync --archive --read-batch="$copy" "$files" &&
    rsync --archive --checksum --delete --backup --suffix=.rejected $filter "$files" /oem/
# The watchdog restores the rest. Without the copy, the node does not reboot again.
mv "$copy" "$rescued" && sync || exit
# Each stage reads the cloud configs anew, so only a missing partition needs another boot.
[ "$1" != rootfs ] || exit 0
# With GRUB, this stage runs in a chroot, where systemd would ignore the command.
SYSTEMD_IGNORE_CHROOT=1 SYSTEMD_IN_CHROOT=0 reboot -nf
