# Shell functions for the two systems of a Kairos node. The caller sets $host to the node's root,
# and defines on_node, which runs a command of the node.

# The partition with both systems, which the node mounts read-only.
state=/run/initramfs/cos-state

# Prints a checksum of the UUID of the file system in an image, which is active or passive.
system_id() {
    checksum=$(dd if="$host$state/cOS/$1.img" bs=1 skip=1128 count=16 2> /dev/null | cksum)
    echo "${checksum% *}"
}

# With yes, GRUB boots the previous image from now on, until the next upgrade. With an empty word,
# it boots the newer one. GRUB makes the same notes itself when a new system does not boot.
boot_previous_image() {
    editenv=$(on_node sh -c 'command -v grub2-editenv || command -v grub-editenv') || return 1
    # If an upgrade has made the partition writable, it still needs that.
    writable=$(grep "$state [^ ]* rw" "$host/proc/mounts" 2> /dev/null || true)
    [ -n "$writable" ] || on_node mount -o remount,rw "$state" || return 1
    failed=''
    on_node "$editenv" "$state/boot_assessment" set \
        "enable_boot_assessment=$1" "boot_assessment_tentative=$1" || failed=yes
    # An entry for the next boot would go first. GRUB reads only one of these files.
    for directory in ${1:+/usr/local "$state" /oem}; do
        [ ! -f "$host$directory/grubenv" ] || on_node "$editenv" "$directory/grubenv" set next_entry= || failed=yes
    done
    sync
    [ -n "$writable" ] || on_node mount -o remount,ro "$state" || true
    [ -z "$failed" ]
}
# Boots the previous image of a Kairos node again, unless the node joins its cluster with the new
# image and the operator verifies it. For a NodeOp, restores the previous configuration instead.
# The node agent installs this POSIX shell script on the node. See docs/decisions/watchdog.md.
# To stop it, run: rm /oem/95_rollback_watchdog.yaml
set -u
umask 077
# On the node, this is empty.
host=${HOST_DIR:-}
hook=95_rollback_watchdog.yaml
notes=$host/usr/local/.kairos/rollback-watchdog
# What a NodeOp's fallback keeps. configuration.rs in the node agent explains the marker.
configuration=$host/usr/local/.kairos/configuration
marker=$configuration/marker
credentials=$host/run/rollback-watchdog
boot=$(cat "$host/proc/sys/kernel/random/boot_id")
mkdir -p "$credentials"

on_node() {
    if [ -n "$host" ]; then
        chroot "$host" "$@"
    else
        "$@"
    fi
}

# Prints a value of the kubelet's kubeconfig, which is YAML or JSON.
field() {
    tr ',{}' '\n' < "$host$kubeconfig" | sed -n "/^[-\" ]*$1\"*:/ { s///; s/[\"' ]//g; p; q; }"
}

# Prints the path of a copy of a certificate or key.
copy_of() {
    path=$(field "$1")
    if [ -n "$path" ]; then
        on_node cat "$path"
    else
        field "$1-data" | base64 -d
    fi > "$credentials/$1"
    echo "$credentials/$1"
}

# Reads the Node with the certificate of the kubelet. Sets $is to joined, to absent if the API
# server has not seen the kubelet Ready in this boot, and to unknown if it does not answer. Leaves
# the Node in $answer, without white space.
read_node() {
    is=unknown
    answer=$(curl --silent --max-time 10 --noproxy '*' --cacert "$(copy_of certificate-authority)" \
        --cert "$(copy_of client-certificate)" --key "$(copy_of client-key)" \
        "$(field server)/api/v1/nodes/$node" | tr -d ' \n')
    case $answer in
    *'"kind":"Node"'*) is=absent ;;
    *) return ;;
    esac
    case $answer in
    *"\"bootID\":\"$boot\""*) ;;
    *) return ;;
    esac
    case $answer in
    *'"type":"Ready","status":"True"'*) is=joined ;;
    esac
}

# Succeeds if a default gateway is there. Any request makes the kernel ask for its hardware
# address, whatever the gateway answers.
reaches_gateway() {
    for gateway in $(ip route | sed -n 's/^default via \([0-9.]*\) .*/\1/p'); do
        curl --silent --max-time 5 --noproxy '*' --output /dev/null "http://$gateway/"
        ! grep -q "^$gateway .* 0x[26] " "$host/proc/net/arp" || return 0
    done
    return 1
}

# Runs before the reboot, with the commands of the new system. Proves that they see whether the node
# has joined, and prints the arguments of the watchdog except the two timeouts.
check() {
    node=$1
    for attempt in 1 2 3; do
        for kubeconfig in /etc/kubernetes/kubelet.conf /etc/kubernetes/kubelet.kubeconfig \
            /var/lib/rancher/k3s/agent/kubelet.kubeconfig /var/lib/rancher/rke2/agent/kubelet.kubeconfig \
            /var/lib/k0s/kubelet.conf; do
            [ -s "$host$kubeconfig" ] || continue
            read_node
            [ "$is" = joined ] || continue
            case $answer in
            *'"node-role.kubernetes.io/control-plane":'*) role=control-plane ;;
            *) role=worker ;;
            esac
            network=silent
            ! reaches_gateway || network=reached
            echo "$node $kubeconfig $role $network $(system_id active) $(system_id passive)"
            return
        done
        [ "$attempt" = 3 ] || sleep 10
    done
    return 1
}

# Makes the configuration below the root $2 equal to that below the root $1. Keeps what it replaces
# or deletes below $3, if that is given. A used next_entry in grubenv must not come back.
copy_configuration() {
    failed=''
    for source in "$1/oem" "$1/usr/local/cloud-config" "$1"/usr/local/.state/etc-*.bind; do
        [ -d "$source" ] || continue
        directory=${source#"$1"}
        mkdir -p "$2$directory" ${3:+"$3$directory"} &&
            rsync --archive --acls --xattrs --checksum --delete ${3:+--backup "--backup-dir=$3$directory"} \
                --exclude=/grubenv --exclude=/lost+found "--exclude=/$hook" --exclude=/95_image_files.yaml \
                "$source/" "$2$directory/" || failed=yes
    done
    sync
    [ -z "$failed" ]
}

# Runs before the command of a NodeOp.
save() {
    mkdir -p "$host/usr/local/cloud-config" && copy_configuration "$host" "$configuration/saved"
}

# May be interrupted and repeated. On a full disk, it gives up the rejected files.
restore() {
    [ -d "$configuration/saved" ] || return 1
    copy_configuration "$configuration/saved" "$host" "$configuration/rejected" ||
        copy_configuration "$configuration/saved" "$host"
}

# Reads the arguments of boot and watch. The last two are the IDs of the new and the previous image,
# or the word configuration and the NodeOp. $owner is empty for an upgrade.
read_arguments() {
    seconds=$1 verify_seconds=$2 node=$3 kubeconfig=$4 role=$5 network=$6 new=$7 previous=$8
    owner='' change=system remedy='boots the previous image'
    [ "$new" = configuration ] || return 0
    owner=$8 change=configuration remedy='restores the previous one' notes=$configuration
}

# Records this boot, and sets $boots to the number of recorded ones.
count_boot() {
    mkdir -p "$notes"
    grep -qs "$boot" "$notes/boots" || echo "$boot" >> "$notes/boots"
    sync
    boots=$(wc -l < "$notes/boots")
}

# Decides to restore, for the problem $1. Fails if a Pod has confirmed the change.
start_restore() {
    [ ! -e "$marker/restoring" ] || return 0
    echo "$1" > "$notes/problem"
    mv "$marker/armed" "$marker/restoring" 2> /dev/null && sync
}

# Runs early in each boot, before systemd. Restores a configuration once more, because a stage may
# have been writing during the first restore, or the power may have failed.
boot() {
    read_arguments "$@"
    [ -n "$owner" ] || return 0
    if is_needed; then
        count_boot
        # The boot of the command, two with the change, and this one.
        [ "$boots" -lt 4 ] || start_restore "has restarted twice"
    fi
    [ -e "$marker/restoring" ] || return 0
    restore || : > "$notes/incomplete"
    mv "$marker/restoring" "$marker/restored"
    sync
}

# Sets $now to the seconds since the boot. The clock may jump, so nothing else counts.
read_uptime() {
    read -r now _ < "$host/proc/uptime"
    now=${now%.*}
}

# Succeeds if the hook in the directory $1 exists, and belongs to this operation.
is_mine() {
    grep -qs " $new $previous\$" "$host$1/$hook"
}

# The second copy starts the watchdog if an invalid file has disabled /oem.
remove_hooks() {
    for directory in /usr/local/cloud-config /oem; do
        ! is_mine "$directory" || rm -f "$host$directory/$hook"
    done
}

# Succeeds if the watchdog has not been stopped, and still has its task: the NodeOp's change is
# unconfirmed, or the node runs the system of this upgrade, and the previous image is there.
is_needed() {
    is_mine /oem || return 1
    if [ -n "$owner" ]; then
        [ -e "$marker/armed" ] || [ -e "$marker/restoring" ]
    else
        grep -q 'cOS/active\.img' "$host/proc/cmdline" &&
            [ "$(system_id active)" = "$new" ] && [ "$(system_id passive)" = "$previous" ]
    fi
}

# Succeeds if an administrator upgrades the node at this moment.
is_upgrading() {
    [ -e "$host$state/cOS/transition.img" ] && grep -q " $state [^ ]* rw" "$host/proc/mounts"
}

# Succeeds if a rollback has begun to change the boot variables in the last few minutes. It reboots
# the node itself, after its drain. If that does not happen in time, the watchdog takes over.
is_rolling_back() {
    [ -e "$credentials/rollback" ] && [ $((now - ${rollback_since:=$now})) -lt "$settle" ]
}

# Succeeds if the Node in $answer waits for its verification. Once that is done it stays done,
# because a later annotation belongs to the next upgrade. A NodeOp's change is pending for as long
# as the NodeOp claims the node.
is_pending() {
    [ "$verification" != 'done' ] || return 1
    annotation='pending-verification":"'
    [ -z "$owner" ] || annotation="claimed-by\":\"$owner\""
    case $answer in
    *"\"operator.kairos.io/$annotation"*) return 0 ;;
    *) return 1 ;;
    esac
}

# Sets $verification to pending or done.
read_verification() {
    [ "$verification" != 'done' ] || return 0
    if is_pending; then verification=pending; else verification='done'; fi
    # After a fallback, the operator reads this file to say what has gone wrong.
    grep -qs "$verification" "$notes/verification" || echo "$verification" > "$notes/verification"
}

# Lets the next boot use the new image, and exits.
clear_precaution() {
    # A rollback sets the same boot variables as the second boot does, and they have to stay.
    if [ "$boots" -ge 2 ] && [ "$(system_id active)" = "$new" ] && [ ! -e "$credentials/rollback" ]; then
        boot_previous_image ''
    fi
    rm -f "$credentials/precaution"
    sync
    exit 0
}

# Ends the watchdog for good.
retire() {
    echo "$*"
    # The next NodeOp starts as soon as the hooks are gone. In the boot of the command, it still
    # needs this copy, which is the configuration that the node has booted with.
    if [ -n "$owner" ] && [ "$boot" != "$first_boot" ] && grep -qsF "$owner" "$marker"/*; then
        rm -rf "$configuration/saved"
    fi
    remove_hooks
    clear_precaution
}

# Ends this run at a shutdown. If the node has joined in this boot and is verified, the boot was no
# crash, and does not count against the image.
stop() {
    [ "$verification" = 'done' ] || exit 0
    grep -v "$boot" "$notes/boots" > "$notes/boots.new"
    mv "$notes/boots.new" "$notes/boots"
    clear_precaution
}

# Undoes the change, and reboots. There is only one attempt, whatever GRUB does.
fall_back() {
    # Reading the Node takes seconds, in which another upgrade may have started.
    is_needed || return
    if [ -n "$owner" ]; then
        start_restore "$1" || return
        # GRUB and the stage rootfs read /oem before the hook runs.
        restore
    else
        if is_upgrading || is_rolling_back || ! boot_previous_image yes; then
            return
        fi
        remove_hooks
        rm -f "$credentials/precaution"
    fi
    echo "this node $1 with its new $change, and $remedy now"
    set --
    for unit in kubelet k3s k3s-agent rke2-server rke2-agent k0scontroller k0sworker; do
        set -- "$@" "_SYSTEMD_UNIT=$unit.service"
    done
    journalctl --boot --quiet --no-pager --output cat --lines 200 "$@" > "$notes/journal" 2>&1
    sync
    systemctl reboot || systemctl reboot --force --force
    exit 0
}

# Falls back at the uptime $2, or $settle seconds after the uptime $3 if that is later. Announces
# the fallback on the console. $1 is the problem.
expire() {
    problem=$1 limit=$2 due=$(($3 + settle))
    [ "$due" -gt "$limit" ] || due=$limit
    if [ "$now" -ge "$due" ]; then
        fall_back "$problem"
    elif [ $((due - now)) -le $((2 * settle)) ] && [ $((now - announced)) -ge 60 ]; then
        announced=$now
        echo "this node $problem with its new $change, and $remedy in" \
            "$(((due - now + 59) / 60)) min; to keep the new one, run: rm /oem/$hook"
    fi
}

# The node has $seconds from the boot to join, and then $verify_seconds to be verified.
watch() {
    read_arguments "$@"
    # The loop reads the Node once more before it stops.
    signal=''
    trap 'signal=TERM' TERM
    boots=0 first_boot=''
    [ -z "$owner" ] || read -r first_boot < "$notes/boots"
    is_needed || retire "the node does not run the $change that this watchdog was armed for"
    [ -n "$owner" ] || count_boot
    # Tells the node agent that the boot variables below are no rollback.
    [ "$boots" -lt 2 ] || : > "$credentials/precaution"
    settle=$((seconds / 6))
    [ "$settle" -le 300 ] || settle=300
    read_uptime
    last_joined=$now last_away=$now last_unknown=$now last_offline=0 announced=0 verification=''
    while is_needed; do
        # If this boot ends too soon as well, the third one is that of the previous image. Kairos
        # removes the note when it has booted, so it may have to be written again.
        [ "$boots" -lt 2 ] || is_upgrading ||
            grep -qs '^boot_assessment_tentative=yes' "$host$state/boot_assessment" || boot_previous_image yes
        read_node
        # A control-plane node talks to its own API server, so it looks healthy without a network.
        # The upgrade reads the file before it reports success.
        if [ "$is $role $network" = "joined control-plane reached" ]; then
            reaches_gateway || is=unknown last_offline=$now
            echo "$is" > "$credentials/network"
            # Its verification then fails, and the status announces the time of a joined node.
            [ -n "$owner" ] || ! is_pending || is=joined
        fi
        read_uptime
        # In the boot of a NodeOp's command, time counts from when the node was last joined.
        start=0
        [ "$boot" != "$first_boot" ] || start=$last_joined
        case $is in
        joined)
            last_joined=$now last_unknown=$now
            read_verification
            if [ -n "$owner" ] && [ "$verification" = 'done' ]; then
                retire "the node keeps its configuration, because the NodeOp has released it"
            elif [ "$boot" = "$first_boot" ]; then
                : "A slow command or a blocked drain delays the reboot."
            elif [ "$verification" = pending ]; then
                # After an outage of the API server, the operator gets $settle seconds. That
                # extension is limited, because a control plane may restart in a loop.
                limit=$((${first_joined:=$now} + verify_seconds))
                latest=$((limit + verify_seconds - settle))
                expire "has not been verified" "$limit" $((last_away < latest ? last_away : latest))
            elif [ $((now - last_away)) -ge "$settle" ] && [ $((now - last_offline)) -ge "$settle" ]; then
                retire "the node has joined its cluster, and is verified"
            fi
            ;;
        absent)
            last_away=$now
            expire "has not joined its cluster" $((start + seconds)) "$last_unknown"
            ;;
        unknown)
            last_away=$now last_unknown=$now
            # This may be an outage of the API server.
            expire "has not joined its cluster" $((start + 2 * seconds)) "$last_joined"
            ;;
        esac
        [ -z "$signal" ] || stop
        # Unlike a command in the foreground, wait ends at a signal.
        sleep 10 &
        wait "$!"
    done
    retire "the change is confirmed, the watchdog was stopped, or another upgrade has started"
}

"$@"
