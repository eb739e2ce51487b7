#!/bin/sh
# Turns a small Debian into a Kairos system. Runs in mount and PID namespaces of its own.
set -eu
# usage: system.sh ROOT DEBIAN KAIROS_INIT VERSION KUBERNETES TRUSTED_BOOT
# ROOT is an empty directory and DEBIAN an archive. The directory KUBERNETES has the binaries in
# bin/ and their systemd units in units/. TRUSTED_BOOT is true or false.
root=$1 debian=$2 init=$3 version=$4 kubernetes=$5 trusted_boot=$6

tar --extract --xattrs --xattrs-include='*' --file "$debian" --directory "$root"
cp --dereference "$kubernetes"/bin/* "$root/usr/bin/"
cp "$kubernetes"/units/* "$root/usr/lib/systemd/system/"
# k3s looks for network plugins here.
mkdir -p "$root/opt/cni"
ln -s /usr/lib/cni "$root/opt/cni/bin"
# kairos-init enables fail2ban, which would bring Python into the image.
printf '[Service]\nType=oneshot\nExecStart=true\n[Install]\nWantedBy=multi-user.target\n' \
    > "$root/usr/lib/systemd/system/fail2ban.service"
# kairos-init requires this command, whose package would add services to each boot.
ln -s /usr/bin/false "$root/usr/sbin/mount.nfs"
# Few drivers and a quick compression, because the boot takes long without KVM.
mkdir -p "$root/etc/dracut.conf.d"
cat > "$root/etc/dracut.conf.d/99-small.conf" << 'EOF'
compress="lz4"
i18n_install_all="no"
drivers=" virtio_pci virtio_blk virtio_net ext4 loop overlay dm_mod af_packet "
drivers+=" virtio_scsi sr_mod isofs squashfs "
omit_dracutmodules+=" multipath nfs iscsi nbd fcoe fcoe-uefi cifs plymouth btrfs "
EOF
cp "$init" "$root/kairos-init"

mount -t proc proc "$root/proc"
mount -t sysfs sys "$root/sys"
mount --rbind /dev "$root/dev"
inside() { chroot "$root" env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"; }
# The Debian has the packages already.
inside /kairos-init --version "$version" --trusted "$trusted_boot" \
    --skip-step installPackages,installKernel,initrd,cleanup
for unit in "$kubernetes"/units/*; do
    inside systemctl enable "${unit##*/}"
done
kernel=$(ls "$root/lib/modules")
# Without KVM, most of an upgrade is spent on copying files, so drop what the machine never reads.
(
    cd "$root/usr/lib"
    rm -rf ./*-linux-gnu/perl ./*-linux-gnu/gconv udev/hwdb* ../share/perl ../../var/lib/dpkg/info
    find cni -type f ! -name ptp ! -name host-local ! -name portmap ! -name loopback -delete
    cd "modules/$kernel/kernel"
    rm -rf arch/x86/kvm drivers/infiniband drivers/net/ethernet drivers/nvme drivers/target \
        fs/btrfs fs/ceph fs/nfs* fs/smb fs/xfs net/ceph net/sched net/sctp net/sunrpc
)
inside depmod "$kernel"
rm -f "$root"/boot/initrd*
# With Trusted Boot, the whole system is the initrd.
$trusted_boot || inside dracut --quiet --force /boot/initrd "$kernel"
# Kairos would generate an RSA key at the first boot, which takes minutes without KVM.
inside ssh-keygen -A
# As in Hadron. Last, because dracut needs GNU sed.
ln -sf bash "$root/usr/bin/sh"
for command in bin/sed bin/ip sbin/ip; do
    ln -sf /usr/bin/busybox "$root/usr/$command"
done
umount -R "$root/dev" "$root/sys" "$root/proc"
rm -rf "$root/kairos-init" "$root"/var/lib/apt/lists/*
# Each machine generates its own.
: > "$root/etc/machine-id"
