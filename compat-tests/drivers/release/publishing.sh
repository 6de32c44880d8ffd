#!/usr/bin/env bash
# publish.sh waits out a rate limit and resumes after an error. Cargo is real; the crates and the registry are mocks.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

# The real crates have an order, and crates.io requires these fields.
order=$(cd "$root" && python3 docker/release/crate_order.py)
assert_equal "$(tail -n 1 <<<"$order")" oxkeeper
(cd "$root" && cargo metadata --locked --no-deps --format-version 1) | python3 -c '
import json, sys
published = [it for it in json.load(sys.stdin)["packages"] if it["publish"] != []]
assert sorted(it["name"] for it in published) == sorted(sys.argv[1].split())
assert all(it["description"] and it["license"] for it in published)' "$order"

coproc registry { exec python3 "$drivers/mock_registry.py"; }
pid=$!
clean_up() { kill "$pid"; }
read -r port <&"${registry[0]}"
# This Cargo has no token for any other registry, and the crates may be published only to this one.
unset CARGO_REGISTRY_TOKEN
export CARGO_HOME=$work/cargo CARGO_REGISTRY_DEFAULT=mock CARGO_REGISTRIES_MOCK_TOKEN=token no_proxy=127.0.0.1
export CARGO_REGISTRIES_MOCK_INDEX=sparse+http://127.0.0.1:$port/index/

git init --quiet --initial-branch=main origin
(cd "$root" && cp --parents docker/release/{publish.sh,stage.sh,names.sh,crate_order.py} "$work/origin")
cat >origin/Cargo.toml <<'END'
[workspace]
resolver = "3"
members = ["crates/core/*"]
[workspace.package]
version = "1.0.0"
repository = "https://git.example.test/team/oxkeeper"
END
add_crate() { # name, dependency, its table
    mkdir -p "origin/crates/core/$1/src"
    touch "origin/crates/core/$1/src/lib.rs"
    {
        printf '[package]\nname = "%s"\nversion.workspace = true\nedition = "2024"\npublish = ["mock"]\n' "$1"
        [ $# = 1 ] || printf '[%s]\n%s = { path = "../%s", version = "=1.0.0", registry = "mock" }\n' "$3" "$2" "$2"
    } >"origin/crates/core/$1/Cargo.toml"
}
add_crate a-binary ox-metrics dependencies
add_crate ox-metrics z-client dev-dependencies
add_crate z-client
echo unknown >origin/crates/core/ox-metrics/commit-time
(cd origin && cargo generate-lockfile --offline)
publish=origin/docker/release/publish.sh
commit_all origin

assert_fails_with "HEAD is not tagged v1.0.0" $publish
git -C origin tag v1.0.0
touch origin/stray
assert_fails_with "uncommitted changes" $publish
rm origin/stray
[ ! -e uploads ]

echo 429 >fail-ox-metrics
echo 500 >fail-a-binary
assert_fails_with "cannot publish a-binary" $publish
assert_contains "$($publish)" "ox-metrics 1.0.0 is already published"
$publish
expected="z-client 200,ox-metrics 429,ox-metrics 200,a-binary 500,a-binary 200"
assert_equal "$(paste -sd, uploads)" "$expected"
assert_equal "$(cat cargo/registry/src/*/ox-metrics-1.0.0/commit-time)" "$(git -C origin log -1 --format=%ct)"

echo "== the same name and version from another commit"
touch origin/later
commit_all origin
git -C origin tag --force v1.0.0
assert_fails_with "z-client 1.0.0 exists in mock, but was not published from commit" $publish
assert_equal "$(paste -sd, uploads)" "$expected"
