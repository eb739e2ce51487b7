# Does for init.sh what Kairos and systemd do in a boot: keeps two persistent directories, runs the
# cloud configs in /oem, and starts the rollback watchdog from its unit.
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

# Runs a stage of the users' cloud configs, on a node that has a kairos-agent.
run_stage() {
    [ ! -e /usr/bin/kairos-agent ] || kairos-agent run-stage "$1" 2>&1
}

# init.sh calls this once the kubelet has its flags, so these stages change them for the next boot.
run_late_stages() {
    sleep 3
    for stage in boot network; do
        run_stage "$stage" > "/run/units/cos-setup-$stage.service.log"
        rm "/run/units/cos-setup-$stage.service.job"
    done
}

# Prints the flags for the kubelet from a drop-in of k3s, such as `kubelet-arg+: [max-pods=150]`.
k3s_kubelet_flags() {
    sed -n 's/^kubelet-arg+: \[\(.*\)\]$/\1/p' /etc/rancher/k3s/config.yaml.d/*.yaml 2> /dev/null |
        tr , '\n' | sed 's/^ */--/'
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
mkdir -p /run/immucore /run/units
run_stage initramfs > /run/immucore/immucore.log
echo 1 > /run/units/cos-setup-boot.service.job
echo 2 > /run/units/cos-setup-network.service.job
k3s_kubelet_flags > /run/kubelet.flags
[ ! -e /run/systemd/system/sysinit.target.wants/rollback-watchdog.service ] || start_watchdog
