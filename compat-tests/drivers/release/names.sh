#!/usr/bin/env bash
# The published names derive from the repository URL, and the committed copies of settings agree.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

names=$root/docker/release/names.sh
assert_names() { # repository URL, Go module, Maven group
    assert_equal "$("$names" go-module "$1") $("$names" maven-group "$1")" "$2 $3"
}

assert_names "" oxkeeper/zktest oxkeeper
assert_names https://github.com/An-Owner/name.git github.com/An-Owner/name/crates/test-servers/go io.github.an-owner
assert_names https://gitlab.com/owner/name gitlab.com/owner/name/crates/test-servers/go io.gitlab.owner
assert_names https://git.example.test/a/b/c.git git.example.test/a/b/c.git/crates/test-servers/go test.example.git.a
for url in git@example.test:a/b http://example.test/a/b https://example.test/a https://example.test/a/b/ \
    https://example.test:8443/a/b https://user@example.test/a/b 'https://example.test/a/b&c' https://example.test/a/../b; do
    assert_fails_with "invalid repository URL '$url'" "$names" repository "$url"
done

assert_equal "$(sed -n 's/^module //p' "$root/crates/test-servers/go/go.mod")" "$("$names" go-module)"
assert_equal "$(sed -En 's/^(version|appVersion): //p' "$root/docker/chart/Chart.yaml" | sort -u)" "$version"

# Cargo packages only the files in a crate's directory.
manifests=$(git -C "$root" grep -l '^publish.workspace = true' -- '*/Cargo.toml')
for manifest in $manifests; do
    cmp "$root/LICENSE" "$root/$(dirname "$manifest")/LICENSE"
done
