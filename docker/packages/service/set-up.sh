#!/bin/sh
# Makes user, directories and a first configuration. Whatever is there stays as it is.
# They are no files of the package: no upgrade asks about them, and no removal takes them.
set -eu
umask 022

getent group zookeeper >/dev/null || groupadd --system zookeeper
getent passwd zookeeper >/dev/null ||
    useradd --system --gid zookeeper --home-dir /var/lib/zookeeper --shell /bin/false zookeeper

for folder in /var/lib/zookeeper /var/log/zookeeper; do
    # An empty one of root's is a disk that was mounted for the purpose.
    if [ ! -d $folder ]; then
        install -d -m 750 -o zookeeper -g zookeeper $folder
    elif [ "$(stat -Lc %u $folder)" = 0 ]; then
        case $(ls -A $folder/) in
        "" | lost+found | myid | lost+found?myid) install -d -m 750 -o zookeeper -g zookeeper $folder ;;
        *) echo "oxkeeper: $folder is root's; the service needs: chown -R zookeeper: $folder/" ;;
        esac
    fi
done

if [ ! -e /etc/zookeeper/conf ] && [ ! -L /etc/zookeeper/conf ]; then
    mkdir -p /etc/zookeeper
    cp -r /usr/share/oxkeeper/conf /etc/zookeeper/conf
fi
