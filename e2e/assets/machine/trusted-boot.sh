#!/bin/sh
# Builds the signed files and the installation medium of a machine with Trusted Boot. Runs in mount
# and PID namespaces of its own.
set -eu
# usage: trusted-boot.sh DIRECTORY TOOLS COMMAND [ARGUMENT...]
# TOOLS is the archive of a Debian with the tools. All other paths are relative to DIRECTORY.
directory=$1 tools=$2
shift 2
cd "$directory"
if [ ! -d tools ]; then
    mkdir tools
    tar --extract --file "$tools" --directory tools
    mkdir tools/machine
fi
mount --bind "$directory" tools/machine
mount -t proc proc tools/proc
mount --rbind /dev tools/dev
tool() { chroot tools env -i --chdir /machine PATH=/usr/sbin:/usr/bin "$@"; }

# Generates NAME.key, its public key NAME.pub and its certificate NAME.pem, unless they exist.
key() {
    [ -e "$1.key" ] || tool openssl req -quiet -x509 -newkey rsa:2048 -nodes -subj "/CN=$1/" \
        -keyout "$1.key" -out "$1.pem"
    tool openssl pkey -in "$1.key" -pubout -out "$1.pub"
}

# usage: sign OUTPUT ROOT FILES KEY PCR_KEY LOADER
# Writes the same files to OUTPUT as `auroraboot build-uki`. The UKI has the kernel of ROOT, and
# FILES of ROOT as its initrd. LOADER is an unsigned systemd-boot.
sign() {
    output=$1 root=$2 files=$3 loader=$6
    key "$4"
    key "$5"
    mkdir -p "$output/EFI/BOOT" "$output/EFI/kairos" "$output/loader/entries"
    mkdir -p "$root/oem" "$root/efi" "$root/usr/local/cloud-config"
    tool sh -ec "cd $root; find $files \
        -regex '\./\(boot\|dev\|proc\|run\|sys\|tmp\)' -prune -o -print |
        sort | cpio --quiet --create --format newc | zstd -q -f -1 -o /machine/initrd"
    # As in disk.sh, for speed without KVM.
    command_line="mitigations=off norandmaps init_on_alloc=0"
    command_line="$command_line console=ttyS0 selinux=0 panic=5 systemd.show_status=1"
    # The multi-call binary of Kairos 4 does not start under the name init.
    command_line="$command_line rdinit=/usr/bin/immucore rd.immucore.uki"
    command_line="$command_line rd.immucore.oemlabel=COS_OEM rd.immucore.oemtimeout=30"
    kernel=$(ls "$root"/boot/vmlinuz-*)
    tool ukify build --linux "$kernel" --initrd initrd --cmdline "$command_line" \
        --uname "${kernel##*/vmlinuz-}" --os-release "@$root/usr/lib/os-release" \
        --secureboot-private-key "$4.key" --secureboot-certificate "$4.pem" \
        --pcr-private-key "$5.key" --pcr-public-key "$5.pub" --pcr-banks sha256 \
        --output "$output/EFI/kairos/norole.efi"
    tool sbsign --key "$4.key" --cert "$4.pem" --output "$output/EFI/BOOT/BOOTX64.EFI" "$loader"
    # systemd-boot 257 does not know the key uki.
    printf 'title Kairos\nsort-key norole-0\nefi /EFI/kairos/norole.efi\n' \
        > "$output/loader/entries/norole.conf"
    printf 'timeout 0\neditor no\n' > "$output/loader/loader.conf"
    rm initrd
}

# usage: medium SIGNED KEY CLOUD_CONFIG
# Writes medium.iso with the signed files, and variables.fd for a firmware that trusts only KEY.
medium() {
    mkdir medium
    cp "$3" medium/config.yaml
    tool mkfs.fat -C medium/efiboot.img $(($(du -sk "$1" | cut -f1) + 16384))
    tool mcopy -s -i medium/efiboot.img "$1/EFI" "$1/loader" ::
    tool xorriso -as mkisofs -quiet -V UKI_ISO_INSTALL -r -e efiboot.img -no-emul-boot \
        -o medium.iso medium
    rm -r medium
    cp /usr/share/OVMF/OVMF_VARS_4M.fd empty.fd
    owner=$(cat /proc/sys/kernel/random/uuid)
    tool virt-fw-vars --input empty.fd --output variables.fd --secure-boot \
        --set-pk "$owner" "$2.pem" --add-kek "$owner" "$2.pem" --add-db "$owner" "$2.pem"
}

"$@"
