#!/usr/bin/env bash
# Changes the version or the repository URL in Cargo.toml, and in the files that must repeat it.
#
#   set.sh version 1.2.3
#   set.sh repository https://HOST/OWNER/NAME
set -euo pipefail
cd "$(dirname "$0")/../.."

fail() {
    echo "set.sh: $1" >&2
    exit 2
}

case ${1:-} in
    version)
        version=${2:-}
        [[ $version =~ ^(0|[1-9][0-9]*)(\.(0|[1-9][0-9]*)){2}(-(alpha|beta|rc)[1-9][0-9]*)?$ ]] ||
            fail "invalid version '$version': expected a version such as 1.2.3 or 1.2.3-rc1"
        sed -Ei "s/^version = .*/version = \"$version\"/; /^ox/s/version = \"=[^\"]*\"/version = \"=$version\"/" Cargo.toml
        sed -Ei "s/^(version|appVersion): .*/\1: $version/" docker/chart/Chart.yaml
        cargo update --quiet --workspace
        ;;
    repository)
        [ -n "${2:-}" ] || fail "missing repository URL: expected https://HOST/OWNER/NAME"
        repository=$(docker/release/names.sh repository "$2")
        sed -i "s|^repository = .*|repository = \"$repository\"|" Cargo.toml
        # Go fetches the module from the repository, so the path has to be committed.
        sed -i "s|^module .*|module $(docker/release/names.sh go-module)|" crates/test-servers/go/go.mod
        ;;
    *) fail "usage: set.sh version VERSION | set.sh repository URL" ;;
esac
