#!/bin/sh
# Even a purge keeps the data, configuration, logs and user, because Apache ZooKeeper may now be using them.
set -e

if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi
if [ "$1" = purge ]; then
    # The links that `oxkeeper java-stand-in` has added.
    rm -rf /usr/share/oxkeeper/java
    echo "oxkeeper: keeping /var/lib/zookeeper, /var/log/zookeeper, /etc/zookeeper, any backups and the zookeeper user"
fi
