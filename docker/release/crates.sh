#!/usr/bin/env bash
# Packages every publishable crate, and archives the .crate files: crates.sh <output directory>
set -euo pipefail
mkdir -p "${1:?usage: crates.sh <output directory>}"
out=$(realpath "$1")
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

docker/release/stage.sh "$work/source"
cd "$work/source"
# `cargo package --workspace` would include the crates with `publish = false`.
packages=$(python3 docker/release/crate_order.py | sed 's/^/--package=/')
# Verification would build every crate separately. `make compat-release` builds them together.
# shellcheck disable=SC2086 # one option per crate
cargo package --locked --allow-dirty --no-verify --target-dir "$work" $packages
archive=$out/oxkeeper-crates-$(docker/release/names.sh version).tar
cd "$work/package"
tar --owner=0 --group=0 --numeric-owner -cf "$archive" -- *.crate
