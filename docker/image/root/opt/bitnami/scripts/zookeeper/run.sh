#!/bin/bash
# Runs the server by Bitnami's variables.
exec /oxkeeper container drop-in --like bitnami -- zkServer.sh start-foreground "$@"
