#!/usr/bin/env bash
# Builds the tarball, .deb and .rpm of an earlier commit with that commit's own Makefile and scripts.
#
#   previous.sh <commit> <output directory> [binary of that commit]
#
# Without a binary, it builds an unoptimized one.
set -euo pipefail
commit=${1:?missing commit} out=$(realpath -m "${2:?missing output directory}")
binary=${3:+$(realpath "$3")}
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

git archive "$commit" | tar -x -C "$work"
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct "$commit")
export SOURCE_DATE_EPOCH
unset MAKEFLAGS CARGO_TARGET_DIR
options=(DIST_PROFILE=dev "DIST_ARCHES=$(uname -m)")
if [ -n "$binary" ]; then
    install -D "$binary" "$work/target/dist-build/$(uname -m)/oxkeeper"
    options+=(--assume-old=dist-binaries)
fi
make -C "$work" "${options[@]}" dist-tarball dist-packages
mkdir -p "$(dirname "$out")"
mv -T "$work/target/dist" "$out"
