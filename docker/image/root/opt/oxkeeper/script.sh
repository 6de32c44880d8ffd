#!/bin/bash
# Runs the script of ZooKeeper by whose name it is called. `docker exec` passes by the entry point,
# so the configuration is looked for here.
bitnami=/opt/bitnami/zookeeper/conf
if [ "${ZOOCFGDIR:=/conf}" = /conf ] && [ -f $bitnami/zoo.cfg ]; then
    ZOOCFGDIR=$bitnami
fi
export ZOOCFGDIR
exec "/opt/oxkeeper/bin/${0##*/}" "$@"
