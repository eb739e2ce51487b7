# shellcheck shell=sh
# Resets the machine unless systemd starts within $seconds. A failed check ends the timer.
is_early() {
    [ -e "$hook" ] || return 1
    [ ! -e /etc/initrd-release ] || return 0
    read -r init < /proc/1/comm && [ "$init" != systemd ]
}
is_guarded() {
    for system in $systems; do
        [ ! -e "/run/cos/${system}_mode" ] || return 0
    done
    return 1
}
is_guarded && is_early || exit 0
# A machine that is always this slow has to get through in the end.
[ ! -e "$count" ] || read -r boots < "$count"
[ "${boots:-0}" -lt 3 ] || exit 0
mkdir -p "${count%/*}" && echo "$((${boots:-0} + 1))" > "$count" || exit 0
(
    while [ "$seconds" -gt 0 ]; do
        sleep 5 && is_early || exit
        set -- /run/systemd/ask-password/ask.*
        [ -e "$1" ] || seconds=$((seconds - 5))
    done
    echo '<2>rollback watchdog: this boot hangs before systemd; resetting the machine' > /dev/kmsg
    # The disk may be what hangs.
    echo > "$hung" &
    sleep 1 && echo s > /proc/sysrq-trigger
    sleep 5 && is_early || exit
    # A TPM counts a reset as an attack unless the kernel has shut it down. That may hang too.
    reboot -nf &
    sleep 30 && is_early && echo b > /proc/sysrq-trigger
) < /dev/null > /dev/null 2>&1 &
