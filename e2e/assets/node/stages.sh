# Does for init.sh what Kairos and systemd do early in a boot: keeps a persistent directory, runs the
# cloud configs that the node agent has written, and starts the rollback watchdog from its unit.
state=/run/initramfs/cos-state

# As immucore does. The stand-in for kairos-agent keeps the files of each slot beside its image.
mount_persistent_directory() {
    system=active
    if grep -q COS_PASSIVE /proc/cmdline; then
        system=passive
        mkdir -p /dev/disk/by-label
        ln -s "$state/cOS/passive.img" /dev/disk/by-label/COS_PASSIVE
    fi
    persistent=/usr/local/.state/etc-systemd.bind
    mkdir -p "$persistent" /etc/systemd
    [ ! -d "$state/$system.systemd" ] || rsync -aquAX "$state/$system.systemd/" "$persistent/"
    mount --bind "$persistent" /etc/systemd
}

# Knows only files and commands, with the indentation of the node agent's cloud configs.
run_cloud_config() {
    while IFS= read -r line; do
        case $line in
        '        - path: '*)
            file=${line#*: }
            mkdir -p "${file%/*}"
            : > "$file"
            ;;
        '            '*) printf '%s\n' "${line#            }" >> "$file" ;;
        '        - '*) sh -c "${line#*- }" < /dev/null ;;
        esac
    done < "$1"
}

start_watchdog() {
    [ -z "${watchdog:-}" ] || kill "$watchdog" 2> /dev/null
    unit=/run/systemd/system/rollback-watchdog.service
    [ -e "$(sed -n 's/^ConditionPathExists=//p' "$unit")" ] || return 0
    # The real times are five minutes or more. They are shortened only where the node cannot
    # succeed, so that a slow machine makes nothing good fall back.
    plan=/run/rollback-watchdog/plan.json
    if [ -e /run/starts-no-pod ]; then
        sed -i 's/"verify":[0-9]*/"verify":4/' "$plan"
    elif grep -qs no-such-flag /etc/systemd/kubelet.flags; then
        sed -i 's/"join":[0-9]*/"join":4/' "$plan"
    fi
    sh -c "exec $(sed -n 's/^ExecStart=//p' "$unit")" >> /var/log/watchdog.log 2>&1 < /dev/null &
    watchdog=$!
}

trap start_watchdog USR1
mount_persistent_directory
for config in /oem/95_*.yaml /usr/local/cloud-config/95_*.yaml; do
    [ ! -e "$config" ] || run_cloud_config "$config" >> /var/log/cloud-config.log 2>&1
done
[ ! -e /run/systemd/system/sysinit.target.wants/rollback-watchdog.service ] || start_watchdog
