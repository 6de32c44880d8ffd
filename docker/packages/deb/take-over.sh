#!/bin/sh
# Takes over from Debian's packages zookeeper and zookeeperd, which have been removed and not purged.
# Invariant: purging them later takes nothing that this server needs.
set -eu
conf=/etc/zookeeper/conf

# This script of theirs deletes /var/lib/zookeeper and its user on a purge, also under a running server.
# dpkg has no way to hand a directory over, so the script has to go. Installing them again brings it back.
purge=$(dpkg-query --control-path zookeeper postrm 2>/dev/null) || exit 0
[ -f "$purge" ] || exit 0

# It was a link of update-alternatives, which has forgotten by now where it led.
if [ ! -e $conf ] && [ ! -L $conf ]; then
    set -- /etc/zookeeper/*/zoo.cfg
    if [ $# -gt 1 ]; then
        mkdir -m 755 $conf
        echo "oxkeeper: there are several configurations: $*"
        echo "oxkeeper: copy the files of the one that was in use to $conf"
    elif [ -f "$1" ]; then
        cp -a "${1%zoo.cfg}." /etc/zookeeper/.conf.new
        mv /etc/zookeeper/.conf.new $conf
        echo "oxkeeper: ${1%/zoo.cfg} is copied to $conf, which counts from now on"
    fi
fi

# A purge of zookeeperd deletes this file. zkPackageEnv.sh then reads the copy.
if [ -f /etc/default/zookeeper ]; then
    cp -p /etc/default/zookeeper /etc/default/oxkeeper
fi

# This link was a file of their package.
if [ ! -e /var/lib/zookeeper/myid ]; then
    [ -d /var/lib/zookeeper ] || install -d -m 750 -o zookeeper -g zookeeper /var/lib/zookeeper
    ln -sfn $conf/myid /var/lib/zookeeper/myid
    grep -qs '^[0-9]' $conf/myid || echo "oxkeeper: a member of an ensemble needs its number in $conf/myid"
fi

mkdir -p /var/backups
mv "$purge" /var/backups/zookeeper.postrm
echo "oxkeeper: $purge is moved to /var/backups, so that purging zookeeper leaves the data"
