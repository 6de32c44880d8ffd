#!/usr/bin/env bash
# Runs as PID 1 of new mount and PID namespaces, in a disposable copy-on-write view of this machine.
# Usage: boot.sh EMPTY_DIR REPOSITORY CACHE OXKEEPER
set -euo pipefail
mount -t tmpfs tmpfs "$1"
cd "$1"
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
cd root
for dir in data logs opt srv tmp run mnt etc/zookeeper; do
    mkdir -p $dir
    mount -t tmpfs -o mode=755 tmpfs $dir
done
chmod 1777 tmp
mkdir -p mnt/repository mnt/cache mnt/old opt/oxkeeper etc/zookeeper/conf
mount --bind -o ro "$2" mnt/repository
mount --bind -o ro "$3" mnt/cache
mount --rbind /dev dev
mount -t proc proc proc
cp -r "$2/bin" opt/oxkeeper
touch opt/oxkeeper/bin/oxkeeper
mount --bind -o ro "$4" opt/oxkeeper/bin/oxkeeper
pivot_root . mnt/old
umount --lazy /mnt/old
echo booted
# The shell remains, to reap daemons.
sleep infinity &
wait
