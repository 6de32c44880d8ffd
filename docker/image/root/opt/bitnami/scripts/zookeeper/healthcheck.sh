#!/bin/bash
# Succeeds if the server answers, with a quorum or without.
[ -f /opt/bitnami/zookeeper/conf/zoo.cfg ] && timeout "${ZOO_HC_TIMEOUT:-5}" /oxkeeper container alive && exit
# A mounted zoo.cfg may have other ports than the variables.
exec timeout "${ZOO_HC_TIMEOUT:-5}" zkServer.sh status
