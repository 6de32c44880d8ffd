#!/usr/bin/env bash
# Packages one of the test server libraries, with the tools from `make fetch`.
#
#   package.sh python|java|central|go <version> <binaries> <output directory>
#
# The static programs are <binaries>/x86_64/oxkeeper and <binaries>/aarch64/oxkeeper; one is enough.
# The java and go archives are for local use, and always have the names that the documentation gives.
# central is the Maven bundle under the configured group ID.
set -euo pipefail

fail() {
    echo "package.sh: $1" >&2
    exit 2
}

[[ $# = 4 && $1 =~ ^(python|java|central|go)$ && -n $2 ]] ||
    fail "usage: package.sh python|java|central|go <version> <binaries> <output directory>"
here=$(cd "$(dirname "$0")" && pwd)
root=$(realpath "$here/../..")
cache=$(realpath -m "${OX_CACHE:-$root/.cache}")
version=$2 binaries=$(realpath -m "$3") output=$(realpath -m "$4")
names=$root/docker/release/names.sh
repository=$("$names" repository)

machines=()
for machine in x86_64 aarch64; do
    [ ! -x "$binaries/$machine/oxkeeper" ] || machines+=("$machine")
done
[ ${#machines[@]} != 0 ] || fail "no program in $binaries: run make dist-binaries"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$output"

needs() { # directory of the cache
    [ -f "$cache/$1/.stamp" ] || fail "nothing in $cache/$1: run make fetch"
}

archive() { # directory in $work, name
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

pack_java() {
    maven_repository "$("$names" maven-group "")"
    archive oxkeeper-maven oxkeeper-maven
}

pack_central() {
    if [ -z "$repository" ]; then
        echo "dist: the Maven Central bundle ... skipped: no repository is set in Cargo.toml"
        return
    fi
    maven_repository "$("$names" maven-group)"
    jar cMf "$output/oxkeeper-maven-central-$version.zip" -C "$work/oxkeeper-maven" .
}

# Writes a Maven repository with all artifacts to $work/oxkeeper-maven.
maven_repository() { # group ID
    needs peers/curator
    local program
    for machine in "${machines[@]}"; do
        program=$work/oxkeeper-test/oxkeeper/test/Linux-$machine/oxkeeper
        install -D "$binaries/$machine/oxkeeper" "$program"
        echo "$(sha256sum <"$program" | cut -c 1-32) $(stat -c %s "$program")" >"$program.id"
        notice "$machine" >"$(dirname "$program")/NOTICE.txt"
    done
    artifact "$1" oxkeeper-test -protected
    # Its classes are internal to Curator's package.
    artifact "$1" oxkeeper-curator-test -package
    artifact "$1" oxkeeper-zookeeper-test -public
}

artifact() { # group ID, name, the visibility that javadoc includes
    local stem=$work/oxkeeper-maven/${1//.//}/$2/$version/$2-$version sources file manifest=()
    local options=(-J-XX:TieredStopAtLevel=1 --release 8 -cp "$work/oxkeeper-test:$cache/peers/curator/*")
    mapfile -t sources < <(find "$here/java/$2/src" -name '*.java')
    install -D -m 644 "$root/LICENSE" "$work/$2/META-INF/LICENSE"
    javac "${options[@]}" -g -Xlint:all,-classfile,-options,-path -Werror -d "$work/$2" "${sources[@]}"
    javadoc "${options[@]}" "$3" -quiet -notimestamp -Xdoclint:all,-missing -d "$work/$2-javadoc" "${sources[@]}"
    mkdir -p "$(dirname "$stem")"
    [ ! -d "$here/java/$2/resources" ] || cp -R "$here/java/$2/resources/." "$work/$2"
    [ ! -f "$here/java/$2/manifest.txt" ] || manifest=(--manifest "$here/java/$2/manifest.txt")
    jar --create --file "$stem.jar" "${manifest[@]}" -C "$work/$2" .
    jar cf "$stem-sources.jar" -C "$here/java/$2/src" . -C "$work/$2" META-INF/LICENSE
    jar cf "$stem-javadoc.jar" -C "$work/$2-javadoc" .
    sed "/<!--/d; s/@GROUP@/$1/; s/@VERSION@/$version/; s|@REPOSITORY@|$repository|" "$here/java/$2/pom.xml.in" >"$stem.pom"
    [ -n "$repository" ] || sed -i '/<scm>/,/<\/scm>/d; /<url><\/url>/d' "$stem.pom"
    for file in "$stem"*; do
        sha1sum <"$file" | cut -d ' ' -f 1 >"$file.sha1"
        md5sum <"$file" | cut -d ' ' -f 1 >"$file.md5"
    done
}

pack_go() {
    install -D -m 644 -t "$work/zktest" "$here"/go/* "$root/LICENSE"
    sed -i "s|^module .*|module $("$names" go-module "")|" "$work/zktest/go.mod"
    archive zktest oxkeeper-go
}

"pack_$1"
