#!/bin/sh
# Builds a system extension, as `auroraboot sysext` does: a disk image whose root partition has
# dm-verity. Kairos' image policy rejects a plain file system, also with GRUB. Mounts nothing.
set -eu
# usage: extension.sh FILES NAME OUTPUT [KEY]
# FILES is a directory with usr/. KEY.key and KEY.pem sign the image for Trusted Boot.
files=$1 name=$2 output=$3 key=${4:-}

mkdir -p "$files/usr/lib/extension-release.d"
echo ID=_any > "$files/usr/lib/extension-release.d/extension-release.$name"
chmod -R a+rX "$files"
mkfs.ext4 -q -F -b 4096 -O ^has_journal -d "$files" "$output.1" 1M
veritysetup format --root-hash-file "$output.hash" "$output.1" "$output.2"
hash=$(cat "$output.hash")

# usage: partition NUMBER TYPE UUID. Each has 1 MiB, and its content is in OUTPUT.NUMBER.
partition() {
    sgdisk --new "$1:$(($1 * 2048)):+1M" --typecode "$1:$2" --partition-guid "$1:$3" "$output"
    dd if="$output.$1" of="$output" bs=1M seek="$1" conv=notrunc status=none
}
# systemd finds the two partitions by the halves of the root hash.
uuid() {
    echo "$hash" | cut -c "$1" | sed -E 's/(.{8})(.{4})(.{4})(.{4})/\1-\2-\3-\4-/'
}
truncate --size 5M "$output"
partition 1 4f68bce3-e8cd-4db1-96e7-fbcaf984b709 "$(uuid 1-32)"
partition 2 2c7357ed-ebd2-46d9-aec1-23d437ec2bf5 "$(uuid 33-64)"
if [ -n "$key" ]; then
    printf %s "$hash" | openssl smime -sign -binary -noattr -nocerts -outform der \
        -inkey "$key.key" -signer "$key.pem" -out "$output.signature"
    printf '{"rootHash":"%s","signature":"%s"}' "$hash" "$(base64 -w 0 "$output.signature")" \
        > "$output.3"
    partition 3 41092b05-9fc8-4523-994f-2def0408b176 R
fi
