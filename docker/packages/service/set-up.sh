#!/bin/sh
# Creates the user, the directories and the initial configuration, unless they exist.
# The package does not own them, so upgrades never prompt about them and removal keeps them.
set -eu
umask 022

getent group zookeeper >/dev/null || groupadd --system zookeeper
getent passwd zookeeper >/dev/null ||
    useradd --system --gid zookeeper --home-dir /var/lib/zookeeper --shell /bin/false zookeeper

for folder in /var/lib/zookeeper /var/log/zookeeper; do
    # An empty directory owned by root is assumed to be a dedicated mount point.
    if [ ! -d $folder ]; then
        install -d -m 750 -o zookeeper -g zookeeper $folder
    elif [ "$(stat -Lc %u $folder)" = 0 ]; then
        case $(ls -A $folder/) in
        "" | lost+found | myid | lost+found?myid) install -d -m 750 -o zookeeper -g zookeeper $folder ;;
        *) echo "oxkeeper: $folder is owned by root; before starting the service, run: chown -R zookeeper: $folder/" ;;
        esac
    fi
done

if [ ! -e /etc/zookeeper/conf ] && [ ! -L /etc/zookeeper/conf ]; then
    mkdir -p /etc/zookeeper
    cp -r /usr/share/oxkeeper/conf /etc/zookeeper/conf
fi
