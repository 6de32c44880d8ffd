#!/bin/sh
# A server that runs is restarted. A new one is not started: it would be open to everybody.
set -e
[ "$1" = configure ] || exit 0

/usr/share/oxkeeper/take-over.sh
/usr/share/oxkeeper/set-up.sh
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
    if systemctl --quiet is-active zookeeper.service; then
        deb-systemd-invoke restart zookeeper.service ||
            echo "oxkeeper: the server did not start again: see journalctl -u zookeeper" >&2
        exit 0
    fi
fi
echo "oxkeeper: look at /etc/zookeeper/conf/zoo.cfg, then: systemctl enable --now zookeeper"
