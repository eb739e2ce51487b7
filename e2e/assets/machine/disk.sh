#!/bin/sh
# Makes the disk of a machine on which Kairos is installed, as `kairos-agent install` leaves it. It
# boots with BIOS and with UEFI. Mounts nothing.
set -eu
# usage: disk.sh ROOT CLOUD_CONFIG DISK
# ROOT is a directory with the files of a Kairos system.
root=$1 config=$2 disk=$3
directories=$disk.directories
mkdir -p "$directories/oem" "$directories/recovery/cOS" "$directories/state/cOS" "$directories/state/grub2" "$directories/persistent"

truncate --size 20G "$disk"
sgdisk --new 1:2048:+1M --typecode 1:EF02 --change-name 1:bios \
    --new 2:0:+16M --typecode 2:EF00 --change-name 2:efi \
    --new 3:0:+64M --change-name 3:oem \
    --new 4:0:+3G --change-name 4:recovery \
    --new 5:0:+8G --change-name 5:state \
    --new 6:0:0 --change-name 6:persistent "$disk" > "$disk.log"

sector() { sgdisk --info "$1" "$disk" | sed -n "s/^$2 sector: \([0-9]*\).*/\1/p"; }
partition() { # NUMBER NAME: makes the file system of the partition from its directory
    first=$(sector "$1" First)
    size=$((($(sector "$1" Last) - first + 1) / 2))
    mkfs.ext4 -q -F -L "COS_$(echo "$2" | tr a-z A-Z)" -d "$directories/$2" -E "offset=$((first * 512))" "$disk" "${size}k"
    rm -r "${directories:?}/$2"
}
inside() { chroot "$root" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"; }

cp "$config" "$directories/oem/90_custom.yaml"
chmod 600 "$directories/oem/90_custom.yaml"
# Without KVM, protection against other processes makes each system call slow, and QEMU translates
# a library again for each address at which it is mapped.
inside grub-editenv /tmp/environment create
inside grub-editenv /tmp/environment set timeout=1 "extra_cmdline=console=ttyS0 systemd.show_status=1 mitigations=off norandmaps init_on_alloc=0"
mv "$root/tmp/environment" "$directories/oem/grub_oem_env"
partition 3 oem

images=$directories/state/cOS
truncate --size 2G "$images/active.img"
# The installer makes this directory, in which the system mounts a partition.
mkdir "$root/oem"
mkfs.ext2 -q -F -L COS_ACTIVE -d "$root" "$images/active.img"
rmdir "$root/oem"
copy() {
    cp --sparse=always "$images/active.img" "$2"
    tune2fs -L "$1" "$2" > "$disk.log"
}
copy COS_PASSIVE "$images/passive.img"
copy COS_SYSTEM "$directories/recovery/cOS/recovery.img"
partition 4 recovery
cp "$root/etc/cos/grub.cfg" "$directories/state/grub2/"
cp -r "$root/usr/lib/grub/i386-pc" "$root/usr/lib/grub/x86_64-efi" "$directories/state/grub2/"
partition 5 state
partition 6 persistent

# UEFI starts this file. It finds the configuration and the modules on the state partition.
printf 'search --label --set=root COS_STATE\nset prefix=($root)/grub2\nnormal\n' > "$root/tmp/first.cfg"
set -- part_gpt ext2 normal configfile search search_label search_fs_file
inside grub-mkimage -O x86_64-efi -o /tmp/efi -c /tmp/first.cfg -p /grub2 "$@"
efi="$disk@@$(($(sector 2 First) * 512))"
mformat -i "$efi" -T $((16 * 2048)) -v COS_GRUB ::
mmd -i "$efi" ::/EFI ::/EFI/BOOT
mcopy -i "$efi" "$root/tmp/efi" ::/EFI/BOOT/BOOTX64.EFI

# A BIOS starts the first sector, which loads the rest from partition 1. Both need the number of the
# sector that follows.
inside grub-mkimage -O i386-pc -o /tmp/bios -c /tmp/first.cfg -p /grub2 biosdisk "$@"
cp "$root/usr/lib/grub/i386-pc/boot.img" "$root/tmp/boot"
write() { dd of="$1" bs=1 seek="$2" conv=notrunc status=none; }
printf '\000\010\000\000' | write "$root/tmp/boot" 92
printf '\001\010\000\000' | write "$root/tmp/bios" 500
head -c 440 "$root/tmp/boot" | write "$disk" 0
dd if="$root/tmp/bios" of="$disk" bs=512 seek=2048 conv=notrunc status=none
rm -r "$root"/tmp/* "$directories"
