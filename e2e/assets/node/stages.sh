# Does for init.sh what Kairos and systemd do early in a boot: keeps two persistent directories, runs
# the cloud configs in /oem, and starts the rollback watchdog from its unit.
state=/run/initramfs/cos-state

# As immucore does. The stand-in for kairos-agent keeps the files of each slot beside its image.
mount_persistent_directories() {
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
    mkdir -p /usr/local/.state/etc-rancher.bind /etc/rancher
    mount --bind /usr/local/.state/etc-rancher.bind /etc/rancher
}

# A stand-in runs only the stages that it imitates. The stage rootfs of the watchdog's hook starts a
# timer that resets the machine, and these nodes share their kernel with the computer.
initramfs_stages() {
    sed -n '/^  [a-z]/h; G; /\n  initramfs/P' "$1"
}

# Knows only files and commands, with the indentation of the node agent's cloud configs.
run_cloud_config() {
    initramfs_stages "$1" | while IFS= read -r line; do
        case $line in
        '        - path: '*)
            file=${line#*: }
            mkdir -p "${file%/*}"
            : > "$file"
            ;;
        '            '*) printf '%s\n' "${line#            }" >> "$file" ;;
        '        - '*) sh -c "${line#*- }" < /dev/null ;;
        esac
    done
}

# Knows only the files of the stage initramfs, with the indentation of docs/configuration.md.
run_user_config() {
    sed -n '/^  initramfs:/,/^ \{0,2\}[a-z]/p' "$1" | while IFS= read -r line; do
        case $line in
        '    - path: '*)
            file=${line#*: }
            mkdir -p "${file%/*}"
            : > "$file"
            ;;
        '        '*) printf '%s\n' "${line#        }" >> "$file" ;;
        esac
    done
}

# Prints the flags for the kubelet from a drop-in of k3s, such as `kubelet-arg+: [max-pods=150]`.
k3s_kubelet_flags() {
    cat /etc/rancher/k3s/config.yaml.d/*.yaml 2> /dev/null |
        sed -n 's/^kubelet-arg+: \[\(.*\)\]$/\1/p' | tr , '\n' | sed 's/^ */--/'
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
    elif grep -qsr no-such-flag /etc/systemd/kubelet.flags /etc/rancher; then
        sed -i 's/"join":[0-9]*/"join":4/' "$plan"
    fi
    sh -c "exec $(sed -n 's/^ExecStart=//p' "$unit")" >> /var/log/watchdog.log 2>&1 < /dev/null &
    watchdog=$!
}

trap start_watchdog USR1
mount_persistent_directories
for config in /oem/95_*.yaml /usr/local/cloud-config/95_*.yaml; do
    [ ! -e "$config" ] || run_cloud_config "$config" >> /var/log/cloud-config.log 2>&1
done
for config in /oem/91_*.yaml; do
    [ ! -e "$config" ] || run_user_config "$config" >> /var/log/cloud-config.log 2>&1
done
k3s_kubelet_flags > /run/kubelet.flags
[ ! -e /run/systemd/system/sysinit.target.wants/rollback-watchdog.service ] || start_watchdog
