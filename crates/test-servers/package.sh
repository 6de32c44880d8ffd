#!/usr/bin/env bash
# Packs one of the libraries for tests, with tools that `make fetch` has brought.
#
#   package.sh python|java|go <version> <binaries> <output folder>
#
# The static programs are <binaries>/x86_64/oxkeeper and <binaries>/aarch64/oxkeeper; one is enough.
set -euo pipefail

fail() {
    echo "package.sh: $1" >&2
    exit 2
}

[[ $# = 4 && $1 =~ ^(python|java|go)$ && -n $2 ]] ||
    fail "usage: package.sh python|java|go <version> <binaries> <output folder>"
here=$(cd "$(dirname "$0")" && pwd)
root=$(realpath "$here/../..")
cache=$(realpath -m "${OX_CACHE:-$root/.cache}")
version=$2 binaries=$(realpath -m "$3") output=$(realpath -m "$4")

machines=()
for machine in x86_64 aarch64; do
    [ ! -x "$binaries/$machine/oxkeeper" ] || machines+=("$machine")
done
[ ${#machines[@]} != 0 ] || fail "no program in $binaries: run make dist-binaries"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$output"

needs() { # folder of the cache
    [ -f "$cache/$1/.stamp" ] || fail "nothing in $cache/$1: run make fetch"
}

archive() { # folder in $work, name
    tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -czf "$output/$2-$version.tar.gz" "$1"
}

notice() { # machine
    (cd "$root" && docker/packages/notice.sh "$1")
}

pack_python() {
    needs test-servers/python
    cd "$root"
    for machine in "${machines[@]}"; do
        notice "$machine" >"$work/NOTICE.txt"
        OXKEEPER_WHEEL_BIN=$binaries/$machine/oxkeeper OXKEEPER_WHEEL_NOTICE=$work/NOTICE.txt \
            OXKEEPER_WHEEL_PLATFORM=manylinux2014_$machine.musllinux_1_1_$machine \
            "$cache/test-servers/python/bin/python" -B -m hatchling build -t wheel -d "$output"
    done
}

# A Maven repository with both artifacts.
pack_java() {
    needs peers/curator
    local program
    for machine in "${machines[@]}"; do
        program=$work/oxkeeper-test/oxkeeper/test/Linux-$machine/oxkeeper
        install -D "$binaries/$machine/oxkeeper" "$program"
        echo "$(sha256sum <"$program" | cut -c 1-32) $(stat -c %s "$program")" >"$program.id"
        notice "$machine" >"$(dirname "$program")/NOTICE.txt"
    done
    artifact oxkeeper-test
    artifact oxkeeper-curator-test
    archive oxkeeper-maven oxkeeper-maven
}

artifact() { # name
    local stem=$work/oxkeeper-maven/oxkeeper/$1/$version/$1-$version file
    install -D -m 644 "$root/LICENSE" "$work/$1/META-INF/LICENSE"
    find "$here/java/$1/src" -name '*.java' -exec javac -J-XX:TieredStopAtLevel=1 --release 8 -g \
        -Xlint:all,-options,-path -Werror -cp "$work/oxkeeper-test:$cache/peers/curator/*" -d "$work/$1" {} +
    mkdir -p "$(dirname "$stem")"
    jar cf "$stem.jar" -C "$work/$1" .
    jar cf "$stem-sources.jar" -C "$here/java/$1/src" .
    sed "/<!--/d; s/@VERSION@/$version/" "$here/java/$1/pom.xml.in" >"$stem.pom"
    for file in "$stem"*; do
        sha1sum <"$file" | cut -d ' ' -f 1 >"$file.sha1"
    done
}

pack_go() {
    install -D -m 644 -t "$work/zktest" "$here"/go/* "$root/LICENSE"
    archive zktest oxkeeper-go
}

"pack_$1"
