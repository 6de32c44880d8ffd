#!/usr/bin/env bash
# Prints a transaction log, repairs its checksums, or truncates it. See zkTxnLogToolkit.sh -h.

script="$(readlink -f "${BASH_SOURCE[0]}")"
ZOOBINDIR="$(cd "$(dirname "$script")" && pwd)"
# shellcheck source=bin/zkEnv.sh
. "$ZOOBINDIR/zkEnv.sh"

exec "$OXKEEPER" java-toolkit TxnLogToolkit "$@"
