#!/usr/bin/env bash
# `cargo install --git` of the last commit yields a working server.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

cargo_install --git "file://$root" --rev "$(git -C "$root" rev-parse HEAD)" oxkeeper
assert_serves installed/bin/oxkeeper
assert_build_date installed/bin/oxkeeper
