#!/bin/sh
# During an upgrade, the server keeps running until the new version is installed.
set -e
[ "$1" = remove ] || exit 0

if [ -d /run/systemd/system ]; then
    deb-systemd-invoke stop zookeeper-backup.timer zookeeper-backup.service zookeeper.service
fi
# `systemctl disable` would also permanently disable the init script of Debian's zookeeperd.
rm -f /etc/systemd/system/multi-user.target.wants/zookeeper.service
rm -f /etc/systemd/system/timers.target.wants/zookeeper-backup.timer
