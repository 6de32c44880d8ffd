#!/bin/sh
# Migrates from Debian's zookeeper and zookeeperd packages, which have been removed but not purged.
# Invariant: purging them later deletes nothing that this server needs.
set -eu
conf=/etc/zookeeper/conf

# Their postrm script deletes /var/lib/zookeeper and its user on a purge, even while a server is running.
# dpkg cannot transfer a directory between packages, so the script is moved. Reinstalling them restores it.
purge=$(dpkg-query --control-path zookeeper postrm 2>/dev/null) || exit 0
[ -f "$purge" ] || exit 0

# The directory was an update-alternatives link, whose target is no longer recorded.
if [ ! -e $conf ] && [ ! -L $conf ]; then
    set -- /etc/zookeeper/*/zoo.cfg
    if [ $# -gt 1 ]; then
        mkdir -m 755 $conf
        echo "oxkeeper: found several configurations: $*"
        echo "oxkeeper: copy the files of the previously active configuration to $conf"
    elif [ -f "$1" ]; then
        cp -a "${1%zoo.cfg}." /etc/zookeeper/.conf.new
        mv /etc/zookeeper/.conf.new $conf
        echo "oxkeeper: copied ${1%/zoo.cfg} to $conf, which is now the active configuration"
    fi
fi

# A purge of zookeeperd deletes this file. zkPackageEnv.sh then reads the copy.
if [ -f /etc/default/zookeeper ]; then
    cp -p /etc/default/zookeeper /etc/default/oxkeeper
fi

# This link belonged to Debian's package.
if [ ! -e /var/lib/zookeeper/myid ]; then
    [ -d /var/lib/zookeeper ] || install -d -m 750 -o zookeeper -g zookeeper /var/lib/zookeeper
    ln -sfn $conf/myid /var/lib/zookeeper/myid
    grep -qs '^[0-9]' $conf/myid || echo "oxkeeper: for an ensemble member, write the server ID to $conf/myid"
fi

mkdir -p /var/backups
mv "$purge" /var/backups/zookeeper.postrm
echo "oxkeeper: moved $purge to /var/backups, so that purging the zookeeper package does not delete the data"
