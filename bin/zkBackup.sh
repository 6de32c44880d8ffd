#!/usr/bin/env bash
# Runs `oxkeeper backup` with the server's zoo.cfg and system properties:
# zkBackup.sh <file> [--keep <count> | --since <backup>].

script="$(readlink -f "${BASH_SOURCE[0]}")"
ZOOBINDIR="$(cd "$(dirname "$script")" && pwd)"
# shellcheck source=bin/zkEnv.sh
. "$ZOOBINDIR/zkEnv.sh"

exec "$OXKEEPER" backup "$ZOOCFG" "$@"
