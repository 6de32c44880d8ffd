#!/bin/bash
# Runs once while the drop-in image is built: packages, users, folders, and the paths of the replaced images.
set -euo pipefail
cd /opt/oxkeeper

mapfile -t packages <packages.txt
if ! dpkg -s "${packages[@]}" >/dev/null 2>&1; then
    apt-get update
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "${packages[@]}"
    rm -rf /var/lib/apt/lists/*
fi

groupadd --gid 1000 zookeeper
useradd --uid 1000 --gid 1000 --no-create-home zookeeper

# Any user may run the image (--user), and finds folders that it can write.
install -d -m 1777 -o 1000 -g 1000 /conf /data /datalog /logs
install -d -m 1777 -o 1001 -g 0 /bitnami/zookeeper{,/data} /opt/bitnami/zookeeper/{conf,logs}
install -d -m 1777 -o 1000 -g 0 /var/lib/zookeeper/{data,log}
# Docker copies these into a new volume at the parent, where two empty directories mean detached data.
install -m 644 -o 1000 -g 0 /dev/null /var/lib/zookeeper/data/.oxkeeper
install -d -m 775 -o 1000 -g 0 /etc/kafka /etc/{kafka,zookeeper}/secrets /etc/confluent/docker

mkdir -p /opt/zookeeper/bin
for script in bin/zk*.sh; do
    target=$PWD/script.sh
    [ -x "$script" ] || target=$PWD/$script
    ln -s "$target" "/opt/zookeeper/$script"
    ln -s "$target" "/usr/local/$script"
done
ln -s /oxkeeper bin/oxkeeper
ln -s /oxkeeper /usr/local/bin/oxkeeper
ln -s /opt/zookeeper/bin /opt/bitnami/zookeeper/bin
ln -s /opt/bitnami/scripts/zookeeper/{entrypoint,run}.sh /
for command in /etc/confluent/docker/{run,configure,ensure,launch} /usr/bin/{cub,zookeeper-{server-start,shell}}; do
    ln -s "$PWD/confluent.sh" "$command"
done
touch /etc/confluent/docker/bash-config
# A file that is mounted at this link lands on its target, and needs zookeeper-server-start.
ln -s /conf/confluent/zoo.cfg /etc/kafka/zookeeper.properties
# The official image has its version in the path, and so have health checks that were written for it.
for version in 3.5.{5..10} 3.6.{1..4} 3.7.{0..2} 3.8.{0..7} 3.9.{0..7} 3.10.0; do
    ln -s /opt/zookeeper "/apache-zookeeper-$version-bin"
done
for tool in java keytool jps jcmd jstack; do
    ln -s "$PWD/no-java.sh" "/usr/local/bin/$tool"
done

rm packages.txt furnish.sh
