#!/usr/bin/env bash
# Copies the working tree into a directory from which crates can be packaged: stage.sh <directory>.
# The copy records the commit time, because a packaged crate is built without the repository.
set -euo pipefail
mkdir -p "${1:?usage: stage.sh <directory>}"
stage=$(realpath "$1")
cd "$(dirname "$0")/../.."

if [ -e .git ]; then
    # Cargo records the commit in each crate.
    git -c advice.detachedHead=false clone --quiet --shared --no-checkout . "$stage"
    git -C "$stage" reset --quiet
    git ls-files -z --cached --others --exclude-standard |
        tar --null --files-from - --ignore-failed-read -c | tar -C "$stage" -x
    git log -1 --no-show-signature --format=%ct >"$stage/crates/core/ox-metrics/commit-time"
else
    # A source archive already has the time.
    tar --exclude=./target --exclude=./.cache --exclude=./data -c . | tar -C "$stage" -x
fi
