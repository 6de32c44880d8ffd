#!/bin/bash
# The entry point of the official image.
[ $# -gt 0 ] || set -- zkServer.sh start-foreground
exec /oxkeeper container drop-in --like official -- "$@"
