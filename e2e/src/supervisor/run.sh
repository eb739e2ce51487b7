# Creates the directory of a test run and prints its path. When stdin closes, which happens when the
# test exits for any reason, it cleans up after the run. It also cleans up after earlier runs whose
# script was killed.
# usage: sh -c "$(cat run.sh)" run.sh ROOT
root=$1
run=$root/kairos-$$

# On cgroup v2, nodes enable all controllers of the root group. Undoes that after the last node. The
# kernel keeps a controller that another group has passed on in the meantime.
restore_controllers() {
    saved=/run/kairos-operator-e2e.cgroup
    unified=/sys/fs/cgroup
    # A machine with cgroup v1 may have this hierarchy beside the others.
    [ -e "$unified/cgroup.controllers" ] || unified=$unified/unified
    set -- "$unified"/kairos-[0-9]*
    if [ ! -e "$saved" ] || [ -d "$1" ]; then
        return
    fi
    read -r enabled < "$unified/cgroup.subtree_control"
    for controller in $enabled; do
        grep -qw "$controller" "$saved" || echo "-$controller" 2> /dev/null > "$unified/cgroup.subtree_control"
    done
    rm -f "$saved"
}

# Removes what a run has left: processes, loop devices, network namespaces, cgroups and files.
clean() {
    name=${1##*/}
    for _ in $(seq 600); do
        left=$(grep -lszFx "KAIROS_E2E_RUN=$1" /proc/[0-9]*/environ | cut -d / -f 3)
        [ -n "$left" ] || break
        # shellcheck disable=SC2086 # A list of process IDs.
        kill -KILL $left 2> /dev/null
        sleep 0.1
    done
    [ -z "$left" ] || echo "e2e: processes of $1 did not end: $left" >&2
    if [ "$(id -u)" = 0 ]; then
        # The kernel removes a loop device when it is unmounted, but not if a process was killed
        # before it was mounted. Devices backed by files on other devices of the run come first.
        losetup --list --noheadings --raw --output NAME,MAJ:MIN,BACK-MAJ:MIN,BACK-FILE | awk -v directory="$1/" '
            index($4, directory) == 1 { ours[$2]; outer = outer $1 "\n"; next }
            { others[$1] = $3 }
            END { for (device in others) if (others[device] in ours) print device; printf "%s", outer }
        ' | xargs -r -n 1 losetup --detach 2> /dev/null
        for namespace in /run/netns/"$name"-*; do
            [ ! -e "$namespace" ] || ip netns delete "${namespace##*/}"
        done
        for group in /sys/fs/cgroup/"$name"-* /sys/fs/cgroup/*/"$name"-*; do
            # A process leaves its group only some time after it exits.
            for _ in $(seq 100); do
                [ -d "$group" ] || break
                find "$group" -depth -type d -exec rmdir {} + 2> /dev/null || sleep 0.1
            done
            [ ! -d "$group" ] || echo "e2e: $group cannot be removed" >&2
        done
        restore_controllers
    fi
    rm -rf --one-file-system "$1"
}

# Only one run at a time cleans up after others.
mkdir -p "$root"
exec 8> "$root/lock"
flock 8
for other in "$root"/kairos-*; do
    # The script of a run holds this lock until it exits.
    if [ -d "$other" ] && flock --nonblock "$other/lock" true; then
        echo "e2e: cleaning up after a run that was killed ($other)" >&2
        clean "$other"
    fi
done
mkdir "$run" || exit
exec 9> "$run/lock"
flock 9
exec 8>&-

# `cargo xtask test` reads the controllers' requests once no run holds this lock.
requests=${KAIROS_E2E_REQUESTS:-}
if [ -n "$requests" ]; then
    exec 7<> "$requests/lock"
    flock --shared 7
fi
echo "$run"
cat > /dev/null
if [ -n "$requests" ]; then
    grep -sF '"system:serviceaccount:kairos-operator:' "$run/audit.jsonl" > "$requests/${run##*/}"
fi
clean "$run"
