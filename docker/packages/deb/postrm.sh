#!/bin/sh
# Even a purge leaves data, configuration, logs and their owner: Java's server may be using them by now.
set -e

if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi
if [ "$1" = purge ]; then
    # The links that `oxkeeper java-stand-in` has added.
    rm -rf /usr/share/oxkeeper/java
    echo "oxkeeper: /var/lib/zookeeper, /var/log/zookeeper, /etc/zookeeper, any backups and the user zookeeper are kept"
fi
