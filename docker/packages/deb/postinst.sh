#!/bin/sh
# Restarts a running server. A new installation is not started, because it has no authentication yet.
set -e
[ "$1" = configure ] || exit 0

/usr/share/oxkeeper/take-over.sh
/usr/share/oxkeeper/set-up.sh
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
    if systemctl --quiet is-active zookeeper.service; then
        deb-systemd-invoke restart zookeeper.service ||
            echo "oxkeeper: the server failed to restart: see journalctl -u zookeeper" >&2
        exit 0
    fi
fi
echo "oxkeeper: review /etc/zookeeper/conf/zoo.cfg, then run: systemctl enable --now zookeeper"
