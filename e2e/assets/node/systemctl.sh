#!/bin/sh
# Stands in for `systemctl reboot`. It signals only the init process of a test node.
set -eu
[ "$*" = reboot ]
grep -q /usr/local/lib/node/init.sh /proc/1/cmdline
kill -TERM 1
