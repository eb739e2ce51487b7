# Brings a Kairos node to the version of the image that runs this script. POSIX sh.
# docs/decisions/upgrades.md explains the arguments, the reports and the reasons.
set -eu
unset CDPATH
export LC_ALL=C
# The root of the node's file system. Its files are read as data, and never run or sourced.
host=${HOST_DIR:-/host}
# Only tests set the variables that begin with KAIROS_UPGRADE_.
image=${KAIROS_UPGRADE_IMAGE_ROOT:-}
termination_log=${KAIROS_UPGRADE_TERMINATION_LOG:-/dev/termination-log}
# What the nodeop-controller says about the node and its cluster.
: "${NODE_ROLE:=}" "${API_SERVER_VERSIONS:=}" "${WORKER_VERSIONS:=}" "${NODE_IS_DRAINED:=}"
guard_file=$host/oem/95_upgrade_guard.yaml
guard_notes=$host/usr/local/.kairos/upgrade-guard
tab=$(printf '\t')
carriage=$(printf '\r')
byte_order_mark=$(printf '\357\273\277')
# Number of bytes that are read of a release file or of the kernel command line.
max_bytes=65536

fail() {
    printf '%s\n' "$*" >&2
    # The status of the node shows this text. Without it, the status shows the end of the log.
    report "$*" || true
    exit 1
}

report() {
    printf '%s' "$*" > "$termination_log"
}

# Sets $found to the file at a path below a root. Links are resolved as if the root were /, so that
# no link of the node leads to a file of the image. Fails if there is no such file.
find_below() {
    root=$1 path=$2 found='' hops=0
    while :; do
        folder=$(cd -P "${root:-/}" && cd -P "./${path%/*}" 2> /dev/null && pwd -P) || return 1
        top=$(cd -P "${root:-/}" && pwd -P)
        case ${folder%/}/ in
        "${top%/}"/*) ;;
        *) return 1 ;;
        esac
        file=${folder%/}/${path##*/}
        if [ ! -L "$file" ]; then
            [ -f "$file" ] || return 1
            found=$file
            return 0
        fi
        hops=$((hops + 1))
        [ "$hops" -le 16 ] || return 1
        target=$(readlink "$file") || return 1
        case $target in
        /*) path=$target ;;
        *) path=${folder#"${top%/}"}/$target ;;
        esac
    done
}

# Sets $word to a text without its quotes. Fails unless the text is one word for a shell, and the
# shell would expand nothing in it.
unquote() {
    rest=$1 word=''
    while [ -n "$rest" ]; do
        case $rest in
        \'*)
            rest=${rest#?}
            case $rest in
            *\'*) ;;
            *) return 1 ;;
            esac
            word=$word${rest%%\'*}
            rest=${rest#*\'}
            ;;
        \"*)
            rest=${rest#?}
            while :; do
                case $rest in
                '' | [\$\`]*) return 1 ;;
                \"*)
                    rest=${rest#?}
                    break
                    ;;
                \\[\"\\\$\`]*) rest=${rest#?} ;;
                esac
                after=${rest#?}
                word=$word${rest%"$after"}
                rest=$after
            done
            ;;
        ' '* | "$tab"*)
            while :; do
                case $rest in
                ' '* | "$tab"*) rest=${rest#?} ;;
                '' | '#'*) return 0 ;;
                *) return 1 ;;
                esac
            done
            ;;
        [\\\$\`\;\&\|\<\>\(\)]* | "$carriage"*) return 1 ;;
        *)
            after=${rest#?}
            word=$word${rest%"$after"}
            rest=$after
            ;;
        esac
    done
}

# Sets $is_kairos, $version, $has_version, $software and $prefix (of Kubernetes), $variant, $flavor
# and $architecture by a release file. A value that is not a plain word becomes empty.
read_release() {
    is_kairos='' version='' has_version='' software='' prefix='' variant='' flavor=''
    while IFS= read -r line || [ -n "$line" ]; do
        line=${line#"$byte_order_mark"}
        line=${line%"$carriage"}
        while :; do
            case $line in
            ' '* | "$tab"*) line=${line#?} ;;
            'export '* | "export$tab"*) line=${line#export} ;;
            *) break ;;
            esac
        done
        key=${line%%=*}
        case $line in
        KAIROS_*=* | ID=*) ;;
        *) continue ;;
        esac
        readable=yes
        if ! unquote "${line#*=}"; then
            readable='' word=''
        fi
        case $key in
        ID)
            # The name must be a word of its own, as in Kairos-core-ubuntu.
            case -$word- in
            *[!a-zA-Z0-9][Kk][Aa][Ii][Rr][Oo][Ss][!a-zA-Z0-9]*) is_kairos=yes ;;
            esac
            continue
            ;;
        KAIROS_VERSION)
            version=$word has_version=yes
            # After an empty value, the next file is read. After an invalid value, it is not.
            [ -n "$word" ] || [ -z "$readable" ] || has_version=''
            ;;
        KAIROS_ARCH | KAIROS_TARGETARCH)
            case $word in
            x86_64) architecture=amd64 ;;
            aarch64) architecture=arm64 ;;
            *) architecture=$word ;;
            esac
            ;;
        KAIROS_SOFTWARE_VERSION) software=$word ;;
        KAIROS_SOFTWARE_VERSION_PREFIX) prefix=$word ;;
        KAIROS_VARIANT) variant=$word ;;
        KAIROS_FLAVOR) flavor=$word ;;
        esac
        is_kairos=yes
    done <<TEXT
$(head -c "$max_bytes" "$1" | tr -d '\000')
TEXT
}

# Sets $seen to the version of the system below a root, with the version of its Kubernetes, and also
# what read_release sets. Kairos before version 3 has its keys in os-release.
read_system() {
    seen='' known='' version='' software='' prefix='' variant='' flavor='' architecture=''
    for file in /etc/kairos-release /etc/os-release /usr/lib/os-release; do
        find_below "$1" "$file" || continue
        read_release "$found"
        known=$known$is_kairos
        [ -z "$has_version" ] || break
    done
    is_kairos=$known
    [ -z "$version" ] || seen=$version${software:+-$prefix$software}
}

# Sets $boot to active, passive, recovery, livecd or unknown, and $in_memory to yes if the system
# runs in memory. With Trusted Boot, only marker files say which system has booted.
read_boot() {
    boot=unknown in_memory=''
    # If the node hides its file, the file of the container has the same content.
    for file in "$host/proc/cmdline" /proc/cmdline; do
        command_line=$(head -c "$max_bytes" "$file" 2> /dev/null | tr -d '\000') || command_line=''
        [ -z "$command_line" ] || break
    done
    case " $command_line " in
    # A system that runs in memory counts as active, from wherever it was loaded.
    *" kairos.ram "* | *" kairos.ram="* | *" kairos.ram."*) boot=active in_memory=yes ;;
    *COS_ACTIVE*) boot=active ;;
    *COS_PASSIVE*) boot=passive ;;
    *COS_RECOVERY* | *COS_SYSTEM* | *recovery-mode*) boot=recovery ;;
    *live:LABEL* | *live:CDLABEL* | *netboot*) boot=livecd ;;
    *)
        for mode in active passive recovery; do
            [ -e "$host/run/cos/${mode}_mode" ] || continue
            if [ "$boot" != unknown ]; then
                # The marker files contradict each other.
                boot=unknown
                break
            fi
            boot=$mode
        done
        ;;
    esac
}

# Sets $wanted, $built_for and the variables with image_ by the image, and reads the node.
read_image_and_node() {
    [ -d "$host/etc" ] || fail "the node's root file system is not mounted at $host"
    read_system "$image"
    wanted=$seen built_for=$architecture
    image_software=$software image_prefix=$prefix image_variant=$variant image_flavor=$flavor
    read_system "$host"
    read_boot
    printf 'image: %s; node: %s, booted %s\n' "${wanted:-version unknown}" "${seen:-version unknown}" "$boot"
}

# Reports whether the node runs the version of the image, and boots it next.
is_up_to_date() {
    [ -n "$wanted" ] && [ "$wanted" = "$seen" ] && boots_it_next
}

# Reports whether the next boot brings this version again. The menu has one entry for the active
# system, cos, and GRUB reads only the first of the files with its choice.
boots_it_next() {
    [ "$boot" != passive ] && [ "$boot" != recovery ] || return 1
    identify
    if [ -s "$written" ]; then
        # An upgrade has written this version to the active system, and the node has not booted since.
        read -r next _ < "$written"
        [ "$next" = "$wanted" ] || return 1
    elif runs_passive_image; then
        return 1
    fi
    state=$host/run/initramfs/cos-state choice=''
    for file in "$host/usr/local/grubenv" "$state/grubenv" "$host/oem/grubenv"; do
        [ -f "$file" ] || continue
        choice=$(sed -n 's/^next_entry=//p' "$file")
        saved=$(sed -n 's/^saved_entry=//p' "$file")
        break
    done
    if [ -z "$choice" ] && grep -qs '^enable_boot_assessment=yes' "$state/boot_assessment" &&
        grep -q '^boot_assessment_tentative=yes' "$state/boot_assessment"; then
        return 1
    fi
    case ${choice:-${saved:-}} in
    fallback | recovery | statereset) return 1 ;;
    esac
}

# Reports whether the running system is passive.img, although the node has booted the active one:
# another upgrade in this boot has put a new system in its place.
runs_passive_image() {
    grep -qs '/cOS/passive\.img$' "$image"/sys/block/loop*/loop/backing_file
}

# Reports whether the version of the node is newer than that of the image.
is_newer() {
    [ -n "$wanted" ] && [ -n "$seen" ] && [ "$wanted" != "$seen" ] &&
        [ "$(printf '%s\n%s\n' "$wanted" "$seen" | sort -V | tail -n 1)" = "$seen" ]
}

# Prints how to boot the former system, if it has the version of the image. Only an image with debugfs
# can tell.
former_system() {
    [ "$boot" = active ] && ! runs_passive_image || return 0
    debugfs -R 'cat /etc/kairos-release' "$host/run/initramfs/cos-state/cOS/passive.img" 2> /dev/null | {
        version='' software='' prefix=''
        read_release /dev/stdin
        [ -z "$version" ] || [ "$version${software:+-$prefix$software}" != "$wanted" ] ||
            printf '%s' "; its former system has this version: kubectl kairos rollback ${NODE_NAME:-NODE} boots it"
    }
}

has_agent() {
    command -v kairos-agent > /dev/null || fail "NoAgent; the image has no kairos-agent; use a Kairos image"
}

preflight() {
    any_version='' keep_newer='' recovery='' active='' allowed=''
    while [ "$#" -gt 0 ]; do
        word=$1
        shift
        case $word in
        any-version) any_version=yes ;;
        keep-newer) keep_newer=yes ;;
        recovery) recovery=yes ;;
        active) active=yes ;;
        # A code with which the node would be refused.
        [A-Z]*) allowed="$allowed $word " ;;
        --) break ;;
        *) fail "unknown word $word" ;;
        esac
    done
    read_image_and_node
    if [ -z "$is_kairos" ] && { [ -z "$any_version" ] || [ "$boot" = unknown ]; }; then
        report "NotKairos; the node does not run Kairos"
        return
    fi
    if [ -z "$any_version" ] && is_up_to_date; then
        if [ -z "$recovery" ]; then
            report "UpToDate $seen; the node has this version already; to upgrade it anyway, set force: true"
            return
        fi
        # The version of the recovery system is unknown, so this one is upgraded.
        active=''
    elif [ -n "$keep_newer" ] && is_newer; then
        report "NewerVersion $seen; the node has got a newer version than $wanted from another upgrade, and keeps it;" \
            "to install $wanted anyway, set force: true"
        return
    fi
    case $command_line in
    # The agent would look for EFI files in the image, and write them to this container.
    *rd.immucore.uki*)
        fail "TrustedBoot; a NodeOpUpgrade cannot upgrade a node with Trusted Boot;" \
            "use a NodeOp as in https://kairos.io/docs/upgrade/trustedboot/"
        ;;
    esac
    has_agent
    if [ -n "$built_for" ] && [ -n "$architecture" ] && [ "$built_for" != "$architecture" ]; then
        fail "WrongArchitecture; the image is for $built_for and the node is $architecture; use an image for $architecture"
    fi
    # A system in memory may have no disk to upgrade. The agent would notice this after the drain.
    if [ -n "$in_memory" ] && [ -n "$active" ] && [ ! -L "$host/dev/disk/by-label/COS_STATE" ]; then
        boot=livecd
    fi
    if [ "$boot" = livecd ]; then
        fail "LiveMedia; the node runs from live media; install Kairos on its disk first"
    fi
    [ -z "$active" ] || fits_node
    has_admin
    can_exclude "$@" || true
    [ "$NODE_IS_DRAINED" != yes ] || keeps_images
    [ -z "$active" ] || has_space "$@"
    [ -z "$recovery" ] || has_recovery_space read_recovery "$@"
    # `kubectl kairos upgrade --preview` sets this, because any message skips the node.
    if [ -n "${PREVIEW:-}" ] && [ -n "$active" ]; then
        find_obstacle
        report "the node can be upgraded${obstacle:+, but would not go back by itself: ${obstacle#*; }}$(former_system)"
    fi
}

# Fails if the image does not suit the node and its cluster. What release files and the cluster do
# not say is no reason to fail.
fits_node() {
    runs=${prefix:-Kubernetes}
    if [ -n "$prefix$software" ] && [ "$image_variant" = core ] && [ -z "$image_prefix$image_software" ]; then
        refuse "NoKubernetes" "the image has no Kubernetes and the node runs $runs; use an image with $runs"
    fi
    if [ -n "$prefix" ] && [ -n "$image_prefix" ] && [ "$prefix" != "$image_prefix" ]; then
        refuse "OtherKubernetes" "the image has $image_prefix and the node runs $runs; use an image with $runs"
    fi
    # Some versions of Kairos write ubuntu-22-lts, others ubuntu.
    if [ -n "$flavor" ] && [ -n "$image_flavor" ] && [ "${flavor%%-*}" != "${image_flavor%%-*}" ]; then
        refuse "OtherDistribution" "the image has $image_flavor and the node runs $flavor; use an image with $flavor"
    fi
    new=$(minor "$image_software")
    [ -z "$new" ] || fits_versions
}

# Compares the minor version $new of Kubernetes with the cluster. API_SERVER_VERSIONS and
# WORKER_VERSIONS have the minor versions that run, in order.
fits_versions() {
    old=$(minor "$software")
    oldest_server=$(minor "${API_SERVER_VERSIONS%% *}")
    newest_server=$(minor "${API_SERVER_VERSIONS##* }")
    oldest_worker=$(minor "${WORKER_VERSIONS%% *}")
    # A kubelet may be so much older than an API server.
    skew=3
    [ "$image_prefix" != k0s ] || skew=1
    if [ "$NODE_ROLE" = control-plane ]; then
        if [ "$new" -lt "${old:-0}" ]; then
            refuse "KubernetesDowngrade" "the image has Kubernetes 1.$new and this control-plane node 1.$old," \
                "whose datastore 1.$new may not read; use an image with 1.$old"
        elif [ "$new" -gt $((${oldest_server:-$new} + 1)) ]; then
            refuse "KubernetesSkew" "the image has Kubernetes 1.$new and the control plane 1.$oldest_server;" \
                "upgrade to 1.$((oldest_server + 1)) first"
        elif [ $((new - skew)) -gt "${oldest_worker:-$new}" ]; then
            refuse "KubernetesSkew" "the image has Kubernetes 1.$new, which workers with 1.$oldest_worker cannot use;" \
                "upgrade the workers to 1.$((new - skew)) first"
        fi
    elif [ "$new" -gt "${oldest_server:-$new}" ]; then
        refuse "KubernetesSkew" "the image has Kubernetes 1.$new, newer than the control plane with 1.$oldest_server;" \
            "upgrade the control plane first"
    elif [ "$new" -lt $((${newest_server:-$new} - skew)) ]; then
        refuse "KubernetesSkew" "the image has Kubernetes 1.$new, too old for the control plane with 1.$newest_server;" \
            "use an image with 1.$newest_server"
    fi
}

# Prints the minor version of Kubernetes: 36 for v1.36.4+k3s1 and 1.36. Prints nothing for other texts.
minor() {
    case ${1#v} in
    1.[0-9]*)
        rest=${1#*.}
        echo "${rest%%[!0-9]*}"
        ;;
    esac
}

# Fails with a code and a sentence, unless the user permits this code.
refuse() {
    code=$1
    shift
    case $allowed in
    *" $code "*) ;;
    *)
        former=$(former_system)
        fail "$code; $*${former:-, or permit this with allow: [$code]}"
        ;;
    esac
}

# Fails if the kubelet would delete images after the drain, when few Pods use any. It does so while
# their disk is full to its limit. The image of the upgrade is there already.
keeps_images() {
    read_image_limit
    # This limit means that the kubelet deletes no images.
    [ "$limit" -lt 100 ] || return 0
    numbers=$(df -Pk "${image:-/}" | {
        read -r _
        read -r _ size _ left _ && echo "$((100 - left * 100 / size)) $((size * (101 - limit) / 100 - left))"
    }) || return 0
    missing=${numbers#* }
    if [ "${missing:-0}" -gt 0 ]; then
        refuse "ImageDiskFull" "the disk of the images is ${numbers% *} % full; from $limit %, the kubelet deletes" \
            "those of drained Pods; free $((missing / 1024 + 1)) MiB"
    fi
}

# Sets $limit to the percentage of the disk from which the kubelet deletes images, by its
# configuration or the flags in that of k3s.
read_image_limit() {
    limit=$(grep -rhsoE 'image(GCHighThresholdPercent|-gc-high-threshold)[":= ]+[0-9]+' \
        "$host/etc/kubernetes" "$host/etc/rancher" "$host/var/lib/kubelet/config.yaml" \
        "$host/var/lib/rancher/k3s/agent/etc/kubelet.conf.d" | sed -n '$ s/.*[^0-9]//p') || limit=''
    # The default of Kubernetes.
    limit=${limit:-85}
}

# Fails if no cloud config of the node has an admin user. The agent looks for one before the source,
# which cannot exist here. GHW_CHROOT hides the disks, because the agent would mount one of them.
has_admin() {
    case $(GHW_CHROOT=/dev/null kairos-agent upgrade --source dir:/dev/null/none 2>&1 < /dev/null || true) in
    *install.nousers*)
        fail "NoAdminUser; no user is in the group admin, so nobody could log in after the upgrade;" \
            "add one to a cloud config in /oem of the node, or set install.nousers: true there"
        ;;
    esac
}

# Reports whether the agent can exclude paths. If it cannot, but paths are given, the node fails.
can_exclude() {
    case $(kairos-agent upgrade --help 2>&1 < /dev/null || true) in
    *--exclude-path*) ;;
    *--source*)
        [ "$#" -eq 0 ] || fail "NoExclusion; the kairos-agent of this image cannot exclude paths; remove excludePaths"
        return 1
        ;;
    esac
}

# Fails if the image without these paths is too large for the partition of the active system. The
# agent would lose what does not fit, and report success.
has_space() {
    partition=$host/run/initramfs/cos-state
    # On a node that has booted its recovery system, this is the recovery partition.
    if [ ! -d "$partition/cOS" ] || [ "$boot" = recovery ]; then
        return 0
    fi
    identify
    case $(cat "$written" 2> /dev/null || true) in
    # The image is on the partition already, and the node only has to boot it.
    "$this "*) return 0 ;;
    esac
    if measure "$@" && read_free_space "$partition"; then
        fits COS_STATE
    fi
}

# Does the same for the recovery system, whose partition a running node does not mount. The first
# argument is the function that reads the partition. If it cannot, the upgrade goes on.
has_recovery_space() {
    read_partition=$1 device=$host/dev/disk/by-label/COS_RECOVERY free=''
    shift
    if [ -e "$device" ] && measure "$@" && "$read_partition"; then
        fits COS_RECOVERY " leave the recovery system as it is,"
    fi
}

# Sets $free of the recovery partition without a mount, which could change it. Fails without debugfs
# or the right to read devices.
read_recovery() {
    case $(debugfs -R 'ls /cOS' "$device" 2> /dev/null || true) in
    # The size of a compressed system is unknown, and so is what an interrupted upgrade has left.
    '' | *recovery.squashfs* | *transition.img*) return 1 ;;
    esac
    # The numbers are old if the partition is mounted, or was not unmounted. Then it needs recovery,
    # or it is not clean.
    free=$(debugfs -R 'stats -h' "$device" 2> /dev/null |
        sed -n '/needs_recovery/q; /not clean/q; s/^Free blocks: *//p; s/^Block size: *//p' | {
        read -r blocks && read -r size && echo $((blocks * size / 1024))
    })
}

# Sets $free of the recovery partition by a mount. Writable, because the agent mounts it so next.
mount_recovery() {
    partition=$image/tmp/recovery
    mkdir -p "$partition"
    ${KAIROS_UPGRADE_MOUNT:-mount} "$device" "$partition" 2> /dev/null || return 1
    # If the system there is compressed, the new one is too, and its size is unknown.
    if [ -d "$partition/cOS" ] && [ ! -e "$partition/cOS/recovery.squashfs" ]; then
        read_free_space "$partition" || free=''
    fi
    umount "$partition" 2> /dev/null || true
    [ -n "$free" ]
}

# Sets $needed to the size of the image without these paths, in KiB. A pattern counts as the whole
# folder that has it, so $needed is never too large.
measure() {
    needed=$(kibibytes "${image:-/}") || return 1
    # The agent never copies the first three.
    for path in /mnt /run /tmp "$@"; do
        plain=${path%%[*?[]*}
        [ "$plain" = "$path" ] || path=${plain%/*}
        size=$(kibibytes "$image${path:-/}") || size=0
        needed=$((needed - size))
    done
}

# Sets $free to the KiB that a new system can take on a mounted partition. The agent keeps the
# systems there, but overwrites what an interrupted upgrade has left.
read_free_space() {
    free=$(df -Pk "$1" | {
        read -r _
        read -r _ size used _ && echo $((size - used))
    }) || return 1
    left=$(kibibytes "$1/cOS/transition.img") || left=0
    free=$((free + left))
}

kibibytes() {
    du -xsk "$1" 2> /dev/null | {
        read -r size _ && echo "$size"
    }
}

fits() {
    [ "$needed" -lt "$free" ] ||
        fail "NoSpace; the image needs $((needed / 1024)) MiB, and the partition $1 has $((free / 1024)) MiB free;" \
            "use a smaller image,${2:-} or reinstall the node with a larger partition"
}

# Sets $written to the file that records the last upgrade of the active system in this boot, and
# $this to the record of this image. Images of the same version differ in their layers.
identify() {
    written=$host/run/kairos-upgrade-written
    layers=$(grep ' / overlay ' "$image/proc/mounts" 2> /dev/null || true)
    layers=${layers#*lowerdir}
    this="$wanted ${layers%%,upperdir*}"
}

# Upgrades the selected systems.
upgrade() {
    recovery='' active='' debug='' recheck='' fallback_after=0
    while [ "$#" -gt 0 ]; do
        word=$1
        shift
        case $word in
        recovery) recovery=yes ;;
        active) active=yes ;;
        debug) debug=yes ;;
        recheck) recheck=yes ;;
        fallback-after=*) fallback_after=${word#*=} ;;
        --) break ;;
        *) fail "unknown word $word" ;;
        esac
    done
    read_image_and_node
    if [ -n "$recheck" ] && is_up_to_date; then
        echo "the active system has this version already"
        active=''
        [ -n "$recovery" ] || return 0
    fi
    has_agent
    [ -z "$recovery" ] || has_recovery_space mount_recovery "$@"
    # Without this file, some versions of Kairos configure no DNS server.
    has_own /etc/hosts || printf '127.0.0.1 localhost\n::1 localhost\n' > "$image/etc/hosts"
    if can_exclude "$@"; then
        for file in /etc/resolv.conf /etc/hostname; do
            has_own "$file" || set -- "$file" "$@"
        done
        # This file comes from the node.
        set -- /oem/grubenv "$@"
    else
        echo "the kairos-agent of this image cannot exclude paths"
    fi
    # Replaces each path by two arguments: --exclude-path and the path.
    count=$#
    while [ "$count" -gt 0 ]; do
        set -- "$@" --exclude-path "$1"
        shift
        count=$((count - 1))
    done
    # The agent finds the disks of the node in /dev, their mounts in /run, and the boot state in the
    # variables of the firmware. The mount of /dev hides the termination log, unless it is open.
    exec 3> "$termination_log"
    termination_log=/proc/self/fd/3
    for folder in /dev /run /sys/firmware/efi/efivars; do
        [ ! -d "$host$folder" ] || ${KAIROS_UPGRADE_MOUNT:-mount} -o rbind "$host$folder" "$image$folder"
    done
    replace_programs
    if [ -n "$recovery" ]; then
        echo "upgrading the recovery system"
        kairos-agent ${debug:+--debug} upgrade --recovery --source dir:/ "$@"
    fi
    if [ -n "$active" ]; then
        # A guard of an earlier upgrade must not act from now on.
        rm -rf "$guard_file" "$guard_notes" || true
        upgrade_active "$@"
        arm_guard
    fi
    sync
}

# Reports whether the image has a file with content here. Kubernetes mounts its own files over some
# files of the image. If the image has a link there, Kubernetes mounts at the target of the link.
has_own() {
    [ ! -L "$image$1" ] || return 0
    ! grep -qs " $1 " "$image/proc/mounts" || umount "$image$1" || return 1
    [ -s "$image$1" ]
}

# Makes the agent find other programs in place of some that it calls. It does not copy /tmp, where
# they are, to the node.
replace_programs() {
    programs=$image/tmp/programs
    mkdir -p "$programs"
    # A cloud config can make the agent reboot the node, but only the operator may do that.
    for program in reboot shutdown poweroff; do
        echo '#!/bin/sh' > "$programs/$program"
    done
    # The agent copies the image by rsync, without /mnt, which nobody can create later, without
    # capabilities of files, and each hard link as a file of its own.
    if rsync=$(command -v rsync); then
        options=--hard-links
        case $("$rsync" --version) in
        *"no xattrs"*) ;;
        *xattrs*) options="$options --xattrs --filter='-x! security.capability'" ;;
        esac
        cat > "$programs/rsync" << PROGRAM
#!/bin/sh
for word; do
    shift
    [ "\$word" != --exclude=/mnt ] || word='--exclude=/mnt/*'
    set -- "\$@" "\$word"
done
exec $rsync $options "\$@"
PROGRAM
    fi
    chmod +x "$programs"/*
    export PATH="$programs:$PATH"
}

# Upgrades the active system, once per boot and image. In a second run, the agent would keep the new
# system to fall back to, although it has never booted, and delete the running one.
upgrade_active() {
    identify
    this="$this $*"
    if [ "$(cat "$written" 2> /dev/null)" = "$this" ]; then
        echo "the active system is upgraded already; the node has to boot it"
        return
    fi
    rm -f "$written"
    echo "upgrading the active system"
    # The agent writes the next boot entry to /oem/grubenv, and keeps the other lines.
    mkdir -p "$image/oem"
    rm -f "$image/oem/grubenv"
    copy "$host/oem/grubenv" "$image/oem/grubenv"
    # After a fallback, GRUB of Kairos up to v4.1 does not try the new system, unless its entry is
    # chosen (kairos#4303). If the agent chooses an entry itself, it overwrites this choice.
    if [ "$boot" != active ] && command -v grub2-editenv > /dev/null; then
        grub2-editenv "$image/oem/grubenv" set next_entry=cos || true
    fi
    keep_running_system || echo "failed to protect the running system from the agent" >&2
    # The agent may refuse an older image. The end of the log becomes the message of the node.
    former=$(former_system)
    kairos-agent ${debug:+--debug} upgrade --source dir:/ "$@" || {
        status=$?
        [ -z "$former" ] || echo "${former#; }" >&2
        exit "$status"
    }
    copy "$image/oem/grubenv" "$host/oem/grubenv" ||
        echo "failed to write the next boot entry to the node's /oem/grubenv; the node boots its usual entry" >&2
    printf '%s\n' "$this" > "$written" || true
}

# After another upgrade in this boot, the running system is passive.img. The agent keeps this file
# only if the node has booted passive, so it is shown the kernel command line of such a node.
keep_running_system() {
    runs_passive_image || return 0
    printf '%s\n' "$command_line" | sed 's/COS_ACTIVE/COS_PASSIVE/g' > "$image/tmp/cmdline" &&
        ${KAIROS_UPGRADE_MOUNT:-mount} -o bind "$image/tmp/cmdline" "$image/proc/cmdline"
}

# Puts a guard on the node, which boots the former system again if the new one does not join the
# cluster. Of all stages of Kairos, only initramfs comes before systemd reads its units.
arm_guard() {
    [ "$fallback_after" -gt 0 ] || return 0
    find_obstacle
    if [ -z "$obstacle" ]; then
        facts=$(HOST_DIR=$host nsenter --net="$host/proc/1/ns/net" sh -c "$(print_guard)" guard check "${NODE_NAME:-}") ||
            obstacle="NodeUnreadable; the certificate of its kubelet does not show whether it is Ready"
    fi
    if [ -z "$obstacle" ]; then
        mkdir -p "$guard_notes" && echo "${seen:-its former system}" > "$guard_notes/former" || true
        { print_guard_config > "$guard_file.new" && mv "$guard_file.new" "$guard_file"; } ||
            obstacle="OemReadOnly; its folder /oem is not writable"
    fi
    report "${obstacle:-Guarded}"
}

# Sets $obstacle to the reason why the node could not go back to its former system by itself.
find_obstacle() {
    obstacle='' old=$(minor "$software") new=$(minor "$image_software")
    if [ "$NODE_ROLE" = control-plane ] && [ "$old" != "$new" ]; then
        obstacle="KubernetesChange; Kubernetes 1.$old may not read the datastore after 1.$new"
    elif [ ! -d "$host/run/systemd/system" ] || ! command -v systemctl > /dev/null; then
        obstacle="NoSystemd; it does not run systemd"
    elif [ ! -f "$host/run/initramfs/cos-state/grub_boot_assessment" ]; then
        obstacle="OldKairos; its version of Kairos can boot the former system only once"
    elif ! command -v curl > /dev/null; then
        obstacle="NoCurl; the image has no curl"
    fi
}

print_guard_config() {
    cat << CONFIG
#cloud-config
name: The way back from an upgrade
stages:
  initramfs:
    - name: Start the guard
      files:
        - path: /run/systemd/system/upgrade-guard.service
          permissions: 0644
          content: |
            [Unit]
            Description=Boots the former system again if the new one does not join its cluster
            [Service]
            Restart=on-failure
            StandardOutput=journal+console
            ExecStart=/bin/sh /run/upgrade-guard/guard.sh watch $fallback_after $facts
        - path: /run/upgrade-guard/guard.sh
          permissions: 0600
          content: |
CONFIG
    print_guard | sed 's/^/            /'
    cat << CONFIG
      commands:
        - mkdir -p /run/systemd/system/multi-user.target.wants
        - ln -sf ../upgrade-guard.service /run/systemd/system/multi-user.target.wants/
CONFIG
}

# Copies a file, unless the file or the target folder is missing. The copy is never incomplete.
copy() {
    if [ ! -f "$1" ] || [ -L "$1" ] || [ ! -d "${2%/*}" ]; then
        return 0
    fi
    cp "$1" "$2.new" && mv "$2.new" "$2"
}

verify() {
    read_image_and_node
    case $boot in
    passive | recovery | livecd)
        # Only a guard that ran in the new system writes this.
        if [ "$boot" = passive ] && [ -s "$guard_notes/boots" ]; then
            log=$(tail -n 1 "$guard_notes/journal" 2> /dev/null | tr -cd ' -~' | cut -c 1-200)
            fail "FellBack${seen:+ $seen}; the new system${wanted:+ $wanted} did not join the cluster," \
                "so the node went back by itself; give the corrected image a new tag${log:+; the last log of its kubelet: $log}"
        fi
        fail "FellBack${seen:+ $seen}; the new system${wanted:+ $wanted} did not boot, so the node runs its $boot system;" \
            "the console of the node shows why; give the corrected image a new tag"
        ;;
    esac
    if [ -n "$wanted" ] && [ "$wanted" != "$seen" ]; then
        fail "WrongVersion${seen:+ $seen}; the node should run $wanted;" \
            "if a cloud config of the node has upgrade.recovery: true, remove it"
    fi
    has_network || fail "NoNetwork${seen:+ $seen}; the new system${seen:+ $seen} did not join the network: no gateway answers;" \
        "if this lasts, the node goes back to $(tr -cd ' -~' < "$guard_notes/former") by itself"
    if [ "$boot" = unknown ]; then
        [ -n "$wanted" ] ||
            fail "Unproven; the image has no version and the node has no boot state, so it is unknown which system runs;" \
                "set KAIROS_VERSION in /etc/kairos-release of the image"
        report "Upgraded $seen; the boot state is unknown"
        return
    fi
    report "Upgraded${seen:+ $seen}"
}

# Waits for the network of a control-plane node, which talks to its own API server and looks healthy
# without a network. Its guard knows more.
has_network() {
    for _ in 1 2 3 4 5 6 7 8 9 10 11 12; do
        grep -qs ' control-plane reached ' "$guard_file" || return 0
        is=$(cat "$host/run/upgrade-guard/network" 2> /dev/null || true)
        [ "$is" != joined ] || return 0
        sleep 10
    done
    [ -z "$is" ]
}

mode=${1:-}
[ "$#" -eq 0 ] || shift
case $mode in
preflight) preflight "$@" ;;
run) upgrade "$@" ;;
verify) verify ;;
*) fail "unknown mode $mode" ;;
esac
