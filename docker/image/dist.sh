#!/usr/bin/env bash
# dist.sh BINARY ARCHITECTURE VERSION FOLDER: writes both images there, as archives for `docker load`.
# BASE names an image of Debian 12 in a registry; without it the base is made by debootstrap.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$1 arch=$2 version=$3 folder=$4
declare -A debian=([x86_64]=amd64 [aarch64]=arm64)

if ! command -v podman >/dev/null; then
    echo "dist: the images ... skipped: no podman in PATH; run 'compat-tests/fetch.sh images' as root to install it"
    exit 0
fi
if [ -z "${BASE:-}" ] && ! { [ "$(id -u)" = 0 ] && command -v debootstrap >/dev/null; }; then
    echo "dist: the images ... skipped: building the base image requires root and debootstrap; set BASE=debian:12-slim to pull it"
    exit 0
fi
# The build runs the base system's programs.
if [ "$arch" != "$(uname -m)" ] && ! "$binary" version &>/dev/null; then
    echo "dist: the images for $arch ... skipped: cannot run $arch binaries; install qemu-user-static and binfmt-support"
    exit 0
fi
store=$(mktemp -d)
podman() { "$here/podman.sh" "$store" "$@"; }
trap 'podman rmi --all --force >/dev/null; rm -rf --one-file-system "$store"' EXIT

[ -n "${BASE:-}" ] || "$here/base.sh" "$store/base.tar" "${debian[$arch]:-}"
"$here/build.sh" "$store" "$binary" "${BASE:-$store/base.tar}" "$version" "$arch"

mkdir -p "$folder"
for tag in "$version" "$version-minimal"; do
    # Not compressed, because podman 4.3 failed to load such an archive.
    podman save --quiet --output "$store/image" "localhost/oxkeeper:$tag"
    mv "$store/image" "$folder/oxkeeper-$tag-image-$arch.tar"
done
