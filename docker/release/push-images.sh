#!/usr/bin/env bash
# Pushes both images of `make dist`, each under one tag that covers all architectures.
#
#   push-images.sh <directory> <destination> <architecture>...
#
# The destination has a podman transport and no tag, as in docker://REGISTRY/NAME.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
fail() {
    echo "push-images.sh: $1" >&2
    exit 1
}
[ $# -ge 3 ] || fail "usage: push-images.sh <directory> <destination> <architecture>..."
dist=$1 destination=$2
shift 2
[[ ${destination##*/} != *[:@]* ]] || fail "$destination must not have a tag or digest"
version=$("$here/names.sh" version)
tags=("$version" "$version-minimal")

store=$(mktemp -d)
podman() { "$here/../image/podman.sh" "$store" "$@"; }
trap 'podman rmi --all --force >/dev/null; rm -rf --one-file-system "$store"' EXIT

# Nothing is pushed until both lists are complete.
for tag in "${tags[@]}"; do
    podman manifest create "localhost/list:$tag"
    for arch in "$@"; do
        archive=$dist/oxkeeper-$tag-image-$arch.tar
        [ -f "$archive" ] || fail "$archive is missing: run 'make dist-images'"
        podman manifest add "localhost/list:$tag" "docker-archive:$archive"
    done
done
for tag in "${tags[@]}"; do
    podman manifest push --all "localhost/list:$tag" "$destination:$tag"
done
