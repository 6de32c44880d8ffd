# shellcheck shell=bash
# Sourced by the scripts beside it, which the suite `packages` runs inside a fresh system. That has no
# network but its own loopback, the packages in /dist, and those of the previous release in /previous.
set -Eeuo pipefail
[ -n "${OX_FRESH_SYSTEM:-}" ] || { echo "$0 modifies the system: run it only through 'make compat-packages'" >&2; exit 2; }
trap 'echo "failed: ${BASH_SOURCE[0]}:$LINENO (from ${BASH_LINENO[*]}): $BASH_COMMAND" >&2' ERR
export DEBIAN_FRONTEND=noninteractive

says() { # text, command...
    local said
    said=$("${@:2}" 2>&1 || true)
    [[ "$said" = *"$1"* ]] || { echo "${*:2}: expected '$1' in the output, but got: $said" >&2; return 1; }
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

# Defines add (from /dist or /previous), remove and verify for a package type.
use_package_type() { # deb or rpm
    if [ "$1" = deb ]; then
        add() { apt-get install -y --allow-downgrades "/$1"/oxkeeper_*_"$(dpkg --print-architecture)".deb; }
        remove() { apt-get purge -y oxkeeper; }
        verify() { [ -z "$(dpkg --verify oxkeeper)" ]; }
    else
        # On Debian, rpm does not know what else is installed.
        add() { rpm -U --nodeps --oldpackage "/$1"/oxkeeper-*."$(uname -m)".rpm; }
        remove() { rpm -e oxkeeper; }
        verify() { rpm -V --nodeps oxkeeper; }
    fi
}

# Installs a tarball as Ansible roles install Apache's: a directory per version, and a link to the one in use.
unpack() { # dist or previous
    mkdir -p "/opt/$1"
    tar -xzf "/$1"/oxkeeper-*-linux-"$(uname -m)".tar.gz -C "/opt/$1" --strip-components=1
    cp "/opt/$1"/conf/zoo{_sample,}.cfg
    ln -sfn "/opt/$1" /opt/zookeeper
}
