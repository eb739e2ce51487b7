#!/bin/sh
# Stands in for systemctl. It signals only the init process of a test node.
set -eu
grep -q /usr/local/lib/node/init.sh /proc/1/cmdline
case $* in
reboot) kill -TERM 1 ;;
daemon-reload) ;;
"restart rollback-watchdog.service") kill -USR1 1 ;;
# A unit of a late stage has a job until its command has ended.
"show --property=Job,"*" cos-setup-"*) echo "Job=$(cat "/run/units/$3.job" 2> /dev/null)" ;;
*) exit 1 ;;
esac
