#!/bin/sh
# Does what tests need of the maintainer scripts of Debian packages that are only unpacked.
# The argument is the root directory of the system.
set -eu
cd "$1"

for directory in bin sbin lib lib64; do
    if [ -d "$directory" ] && [ ! -L "$directory" ]; then
        cp --archive --link --no-target-directory "$directory" "usr/$directory"
        rm -r "$directory"
        ln -s "usr/$directory" "$directory"
    fi
done
rmdir var/run
ln -s /run var/run
mkdir -p mnt opt srv run/lock usr/local/bin usr/local/lib usr/local/sbin

cp usr/share/base-passwd/passwd.master etc/passwd
cp usr/share/base-passwd/group.master etc/group
sed 's/:.*/:*:::::::/' etc/passwd > etc/shadow
chmod 600 etc/shadow
cp usr/share/libc-bin/nsswitch.conf etc/
printf '127.0.0.1 localhost\n::1 localhost\n' > etc/hosts

ln -s mawk usr/bin/awk
ln -s which.debianutils usr/bin/which
if [ -e usr/sbin/xtables-nft-multi ]; then
    for name in iptables ip6tables; do
        for suffix in '' -restore -save; do
            ln -s xtables-nft-multi "usr/sbin/$name$suffix"
        done
    done
fi
if [ -d usr/share/ca-certificates ]; then
    cat usr/share/ca-certificates/mozilla/*.crt > etc/ssl/certs/ca-certificates.crt
fi

rm -r usr/share/doc usr/share/man usr/share/locale
