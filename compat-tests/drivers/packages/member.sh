#!/usr/bin/env bash
# The service as the first member of an ensemble that may be reconfigured, with its data on another disk.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"
booted
apt-get install -y /dist/oxkeeper_*_"$(dpkg --print-architecture)".deb

for id in 1 2; do
    mkdir /srv/$id
    echo $id >/srv/$id/myid
    printf '%s\n' tickTime=2000 initLimit=30 syncLimit=30 dataDir=/srv/$id reconfigEnabled=true \
        'server.1=localhost:2881:3881;2181' 'server.2=localhost:2882:3882;2182' >/srv/$id/zoo.cfg
done
chown -R zookeeper: /srv/1
echo ZOOCFG=/srv/1/zoo.cfg >>/etc/zookeeper/conf/environment

systemctl start zookeeper
says "waiting for a leader" unit StatusText
zkServer.sh --config /srv/2 start
eventually says "Mode: follower" unit StatusText
write
eventually grep -q dynamicConfigFile /srv/1/zoo.cfg
zkServer.sh --config /srv/2 stop
eventually says "waiting for a leader" unit StatusText
