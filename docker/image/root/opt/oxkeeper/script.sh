#!/bin/bash
# Runs the script of ZooKeeper by whose name it is called. `docker exec` passes by the entry point,
# so the configuration is looked for here.
for dir in /opt/bitnami/zookeeper/conf /conf/confluent; do
    if [ "${ZOOCFGDIR:=/conf}" = /conf ] && [ -f $dir/zoo.cfg ]; then
        ZOOCFGDIR=$dir
    fi
done
export ZOOCFGDIR
exec "/opt/oxkeeper/bin/${0##*/}" "$@"
