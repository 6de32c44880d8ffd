#!/usr/bin/env bash
# dist.sh BINARY VERSION FOLDER: writes both images there, as archives for `docker load`.
# BASE names an image of Debian 12 in a registry; without it the base is made by debootstrap.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$1 version=$2 folder=$3

if ! command -v podman >/dev/null; then
    echo "dist: the images ... skipped: no podman in PATH; 'compat-tests/fetch.sh images' installs it, as root"
    exit 0
fi
if [ -z "${BASE:-}" ] && ! { [ "$(id -u)" = 0 ] && command -v debootstrap >/dev/null; }; then
    echo "dist: the images ... skipped: their base needs root and debootstrap, or BASE=debian:12-slim"
    exit 0
fi
store=$(mktemp -d)
podman() { "$here/podman.sh" "$store" "$@"; }
trap 'podman rmi --all --force >/dev/null; rm -rf --one-file-system "$store"' EXIT

[ -n "${BASE:-}" ] || "$here/base.sh" "$store/base.tar"
"$here/build.sh" "$store" "$binary" "${BASE:-$store/base.tar}" "$version"

mkdir -p "$folder"
for tag in "$version" "$version-minimal"; do
    # Not compressed, because podman 4.3 failed to load such an archive.
    podman save --quiet --output "$store/image" "localhost/oxkeeper:$tag"
    mv "$store/image" "$folder/oxkeeper-$tag-image-$(uname -m).tar"
done
