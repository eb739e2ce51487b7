#!/bin/sh
# Stands in for journalctl on a test node. It has the log of each late stage, and the kubelet's.
case $* in
*_SYSTEMD_UNIT=cos-setup-*)
    all=$*
    cat "/run/units/${all##*=}.log" 2> /dev/null || true
    ;;
*)
    # The shortened timeout of the watchdog can pass before the kubelet has first started.
    while grep -q no-such-flag /run/kubelet.flags &&
        ! tail /var/log/kubelet.log | grep -q no-such-flag; do
        sleep 1
    done
    tail -n 200 /var/log/kubelet.log
    ;;
esac
