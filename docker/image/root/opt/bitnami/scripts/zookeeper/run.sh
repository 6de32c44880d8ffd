#!/bin/bash
# Runs the server with the settings in Bitnami's environment variables.
exec /oxkeeper container drop-in --like bitnami -- zkServer.sh start-foreground "$@"
