#!/bin/sh
echo "maintained by the platform team" > /host/usr/local/motd
