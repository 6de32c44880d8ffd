# shellcheck shell=bash
# Sourced by the scripts beside it, which the suite `packages` runs inside a fresh system. That has no
# network but its own loopback, the packages in /dist, and the same with a higher version in /next.
set -Eeuo pipefail
[ -n "${OX_FRESH_SYSTEM:-}" ] || { echo "$0 changes the system: only the suite runs it" >&2; exit 2; }
trap 'echo "failed: ${BASH_SOURCE[0]}:$LINENO (from ${BASH_LINENO[*]}): $BASH_COMMAND" >&2' ERR
export DEBIAN_FRONTEND=noninteractive

says() { # text, command...
    local said
    said=$("${@:2}" 2>&1 || true)
    [[ "$said" = *"$1"* ]] || { echo "${*:2} does not say '$1' but: $said" >&2; return 1; }
}

fails() { if "$@"; then return 1; fi; }

eventually() {
    local end=$((SECONDS + 90))
    until "$@" &>/dev/null; do
        [ $SECONDS -lt $end ] || { "$@"; return; }
        sleep 0.2
    done
}

unit() { systemctl show --value -p "$1" zookeeper; }
booted() { eventually systemctl is-active multi-user.target; }
write() { says "Created /kept" zkCli.sh create /kept acknowledged; }
is_kept() { says acknowledged zkCli.sh get /kept; }
word() { oxkeeper four-letter-word localhost 2181 "$1"; }
