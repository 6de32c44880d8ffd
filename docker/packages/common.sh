# shellcheck shell=bash disable=SC2034 # The scripts that source this use the variables.
# Sourced by tarball.sh, deb.sh, rpm.sh and sbom.sh: their arguments, and the files that they share.
# The same binary and the same commit give the same bytes.
set -euo pipefail
umask 022
export LC_ALL=C

if [ $# -lt 4 ] || [ ! -f "$1" ]; then
    echo "usage: $0 <binary> <x86_64|aarch64> <version> <output directory>" >&2
    exit 2
fi
mkdir -p "$4"
binary=$(realpath "$1") arch=$2 version=$3 out=$(realpath "$4")
# dpkg and rpm sort 1.0.0~rc1 before 1.0.0.
package_version=${version//-/\~}
# GitHub replaces a tilde in the name of a release asset.
file_version=${version//-/.}

cd "$(dirname "$0")/../.." || exit
here=$PWD/docker/packages
repository=$(docker/release/names.sh repository)
: "${SOURCE_DATE_EPOCH:=$(git log -1 --format=%ct 2>/dev/null || stat -c %Y Cargo.toml)}"
export SOURCE_DATE_EPOCH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

needs() { # program, what it makes
    command -v "$1" >/dev/null && return
    echo "dist: $2 for $arch ... skipped: no $1 in PATH"
    exit 0
}

lay_out_documents() { # folder
    install -Dm644 -t "$1" README.md LICENSE
    cp -r --no-preserve=mode docs "$1"
    "$here/notice.sh" "$arch" >"$1/NOTICE.txt"
}

lay_out_manuals() { # share directory
    local generator=("$binary")
    # A cross-built binary cannot run here, so use the native one from binaries.sh, or build one.
    if [ "$arch" != "$(uname -m)" ]; then
        generator=("$(dirname "$binary")/../$(uname -m)/oxkeeper")
        [ -x "${generator[0]}" ] || generator=(cargo run --quiet --locked --no-default-features -p oxkeeper --)
    fi
    "${generator[@]}" generate-manuals "$1"
    gzip -9n "$1"/man/man1/*.1
}

# The stand-in has no real Java home yet, so that the user's record survives an upgrade.
lay_out_stand_in() { # directory, the path from its bin to the binary
    mkdir -p "$1/bin"
    echo "bin/java in this directory is Oxkeeper. See: oxkeeper java-stand-in --help" >"$1/oxkeeper-stand-in"
    ln -s "$2" "$1/bin/java"
}

# What the .deb and the .rpm install.
lay_out_system() { # root, its folder of units
    local home=$1/usr/share/zookeeper script
    install -D "$binary" "$1/usr/bin/oxkeeper"
    install -D -t "$home/bin" bin/zk*.sh "$here/service/zkPackageEnv.sh"
    chmod 644 "$home"/bin/*Env.sh
    ln -s ../../../bin/oxkeeper "$home/bin/oxkeeper"
    for script in zkServer.sh zkCli.sh zkCleanup.sh zkBackup.sh; do
        ln -s "../share/zookeeper/bin/$script" "$1/usr/bin/$script"
    done
    install -D -t "$1/usr/share/oxkeeper" "$here/service/set-up.sh"
    lay_out_stand_in "$1/usr/share/oxkeeper/java" ../../../../bin/oxkeeper
    install -Dm644 -t "$1/usr/share/oxkeeper/conf" "$here/service/environment"
    sed '1s/ Copy this file.*//' conf/zoo_sample.cfg >"$1/usr/share/oxkeeper/conf/zoo.cfg"
    install -Dm644 -t "$1/$2" "$here"/service/*.{service,timer}
    install -Dm644 "$here/service/logrotate" "$1/etc/logrotate.d/oxkeeper"
    lay_out_documents "$1/usr/share/doc/oxkeeper"
    lay_out_manuals "$1/usr/share"
}
