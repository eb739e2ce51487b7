#!/bin/sh
# Stands in for systemctl. It signals only the init process of a test node.
set -eu
grep -q /usr/local/lib/node/init.sh /proc/1/cmdline
case $* in
reboot) kill -TERM 1 ;;
daemon-reload) ;;
"restart rollback-watchdog.service") kill -USR1 1 ;;
*) exit 1 ;;
esac
