#!/usr/bin/env bash
# `cargo install --git` of the last commit yields a working server.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

# Cargo assumes that its Git checkouts never change, so it would reuse the build of another commit.
if [ -d "${OX_INSTALL_TARGET:-}" ]; then
    (cd "$root" && python3 docker/release/crate_order.py | sed 's/^/--package=/' |
        xargs cargo clean --locked --target-dir "$OX_INSTALL_TARGET")
fi
cargo_install --git "file://$root" --rev "$(git -C "$root" rev-parse HEAD)" oxkeeper
assert_serves installed/bin/oxkeeper
assert_build_date installed/bin/oxkeeper
