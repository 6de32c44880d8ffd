#!/bin/bash
# The entry point of Bitnami's image. In this image, run.sh performs all setup.
case "$*" in
    "" | "zkServer.sh start-foreground") set -- /run.sh ;;
esac
exec "$@"
