#!/bin/bash
# Succeeds if the server responds, with or without a quorum.
[ -f /opt/bitnami/zookeeper/conf/zoo.cfg ] && timeout "${ZOO_HC_TIMEOUT:-5}" /oxkeeper container alive && exit
# A mounted zoo.cfg may override the ports in the environment variables.
exec timeout "${ZOO_HC_TIMEOUT:-5}" zkServer.sh status
