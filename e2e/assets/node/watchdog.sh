# Starts the rollback watchdog for init.sh, as Kairos and systemd would: both the script and its
# command line come from the cloud config that the node agent has written.
start_watchdog() {
    config=/oem/95_rollback_watchdog.yaml
    [ -e "$config" ] || return 0
    script=/run/rollback-watchdog/watchdog.sh
    mkdir -p "${script%/*}"
    sed -n "\\|- path: $script\$|,/^      commands:/ s/^ \\{12\\}//p" "$config" > "$script"
    command=$(sed -n 's/^ *ExecStart=//p' "$config")
    # The real time for the verification is seven minutes or more. It is shortened only where no
    # verification can pass, so that a slow machine makes no good image fall back.
    if [ -e /run/starts-no-pod ]; then
        command=$(echo "$command" | sed 's/ watch \([0-9]*\) [0-9]* / watch \1 4 /')
    fi
    $command >> /var/log/watchdog.log 2>&1 < /dev/null &
}
start_watchdog
