#!/usr/bin/env bash
# The packaged crates build without the repository, and yield a working server.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

tar -xf "$OX_RELEASE/oxkeeper-crates-$version.tar"
for name in oxkeeper oxkeeper-server ox-client; do
    [ -f "$name-$version.crate" ]
done
echo '[patch.crates-io]' >patches.toml
for crate in *.crate; do
    tar -xf "$crate"
    name=$(basename "$crate" "-$version.crate")
    cmp "$root/LICENSE" "$name-$version/LICENSE"
    [ "$name" = oxkeeper ] || echo "$name = { path = \"$work/$name-$version\" }" >>patches.toml
done

# Offline, a missing crate cannot be replaced with one of the same name from the registry.
cargo fetch --locked --target host-tuple --manifest-path "$root/Cargo.toml"
cargo_install --offline --config patches.toml --path "oxkeeper-$version"
assert_serves installed/bin/oxkeeper
assert_build_date installed/bin/oxkeeper
# The fault descriptions come from a file outside their crate's directory.
assert_contains "$(installed/bin/oxkeeper doctor explain LOG-2)" "transaction log"
