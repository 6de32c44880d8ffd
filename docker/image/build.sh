#!/usr/bin/env bash
# build.sh STORE BINARY BASE VERSION [ARCHITECTURE]: builds oxkeeper:VERSION and oxkeeper:VERSION-minimal
# around an existing binary. BASE is an archive of base.sh, with which no network is used, or an image.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
store=$1 binary=$2 base=$3 version=$4 arch=${5:-$(uname -m)}
declare -A oci=([x86_64]=amd64 [aarch64]=arm64)
platform=(--os linux --arch "${oci[$arch]:-$arch}")
podman() { "$here/podman.sh" "$store" "$@"; }

options=("${platform[@]}" --format docker --layers=false --ulimit nofile=1024:1024 --ulimit nproc=1024:1024)
label() { # name, value
    [ -z "$2" ] || options+=(--label "org.opencontainers.image.$1=$2")
}
repository=$("$here/../release/names.sh" repository)
label version "$version"
label source "$repository"
label url "$repository"
# An exported source tree has no commit.
label revision "$(git -C "$here" rev-parse HEAD 2>/dev/null)"
label created "$(git -C "$here" log -1 --format=%cI 2>/dev/null)"

if [ -f "$base" ]; then
    podman import --quiet "${platform[@]}" - localhost/base <"$base"
    base=localhost/base
    options+=(--network none --pull=never)
fi

build() { # stage, tag
    # For each build, because podman 4.3 deletes the image of a stage that adds nothing to it.
    install -m 755 "$binary" "$store/oxkeeper"
    "$here/../packages/notice.sh" "$arch" | install -m 644 /dev/stdin "$store/NOTICE.txt"
    tar --create --owner 0 --group 0 --directory "$store" --remove-files oxkeeper NOTICE.txt |
        podman import --quiet "${platform[@]}" - localhost/binary
    podman build "${options[@]}" --build-arg "BASE=$base" --build-arg BINARY=localhost/binary \
        --file "$here/../Dockerfile" --target "$1" --tag "localhost/oxkeeper:$2" "$here/../.."
}
build drop-in "$version"
build minimal "$version-minimal"
