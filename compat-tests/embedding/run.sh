#!/usr/bin/env bash
# Tests the embedding API from a separate project that depends on this repository's HEAD through a
# git URL. Uncommitted changes to the crates are not tested. Usage: run.sh TARGET_DIRECTORY
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
repository=$(git -C "$here" rev-parse --show-toplevel)
revision=$(git -C "$here" rev-parse HEAD)
mkdir -p "${1:?usage: run.sh TARGET_DIRECTORY}"
target=$(cd "$1" && pwd)
project=$(mktemp -d)
trap 'rm -rf "$project"' EXIT

mkdir "$project/tests"
cp "$repository/crates/core/oxkeeper-server/tests/embedded/ensemble.rs" "$project/tests"
cp "$repository/crates/ox-cli/tests/documented_api/snippets.rs" "$project/tests"
manifest=$(<"$here/Cargo.toml")
manifest=${manifest//@REPOSITORY@/"file://$repository"}
echo "${manifest//@REVISION@/$revision}" >"$project/Cargo.toml"
# Start from the dependency versions that the workspace is tested with.
cp "$repository/Cargo.lock" "$project"

status=0
cargo test --manifest-path "$project/Cargo.toml" --target-dir "$target" 2>&1 |
    tee "$project/results.txt" || status=$?
awk '/^test result:/ { passed += $4; failed += $6; skipped += $8 }
    END { printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped; exit passed == 0 }' "$project/results.txt"
exit "$status"
