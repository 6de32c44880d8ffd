#!/bin/bash
# The entry point of Bitnami's image. Here run.sh prepares all that it needs by itself.
case "$*" in
    "" | "zkServer.sh start-foreground") set -- /run.sh ;;
esac
exec "$@"
