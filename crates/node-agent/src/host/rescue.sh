# shellcheck shell=sh disable=SC2086,SC2154
# Without the persistent partition, puts back the files of /oem that decide about it, and reboots.
[ ! -e "$binary" ] && [ -e "$copy" ] || exit 0
[ -e /run/cos/active_mode ] || [ -e /run/cos/passive_mode ] || exit 0
set -f
rsync --archive --read-batch="$copy" "$files" &&
    rsync --archive --checksum --delete --backup --suffix=.rejected $filter "$files" /oem/
# The next boot restores the rest. Without the copy, it does not reboot again.
mv "$copy" "$rescued" && sync || exit
# With GRUB, this stage runs in a chroot, where systemd would ignore the command.
SYSTEMD_IGNORE_CHROOT=1 SYSTEMD_IN_CHROOT=0 reboot -nf
