#!/usr/bin/env bash
# The checks of a release.
#
#   check.sh tag <tag>                             the tag matches the version and the changelog
#   check.sh files <directory> <architecture>...   `make dist` skipped no artifact
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
version=$("$here/names.sh" version)
repository=$("$here/names.sh" repository)

fail() {
    echo "check.sh: $1" >&2
    exit 1
}

check_tag() { # tag
    [ "$1" = "v$version" ] || fail "tag '$1' does not match version $version in Cargo.toml"
    grep -qxF "## $version" "$here"/../../docs/CHANGELOG.md || fail "docs/CHANGELOG.md has no section '## $version'"
}

check_files() { # directory, architectures...
    local -A debian=([x86_64]=amd64 [aarch64]=arm64)
    local package_version=${version//-/.} arch pattern renamed missing=()
    # The version in a wheel's name is normalized, so only its platform is checked.
    local patterns=(
        "oxkeeper-$version.tgz" "oxkeeper-crates-$version.tar" "oxkeeper-agent-$version.jar"
        oxkeeper-{go,maven}"-$version.tar.gz" ${repository:+"oxkeeper-maven-central-$version.zip"}
    )
    for arch in "${@:2}"; do
        patterns+=(
            "oxkeeper-$version-linux-$arch".{tar.gz,cdx.json} "oxkeeper-*_$arch.whl"
            "oxkeeper-$version"{,-minimal}"-image-$arch.tar"
            "oxkeeper_$package_version-1_${debian[$arch]}.deb" "oxkeeper-$package_version-1.$arch.rpm"
        )
    done
    cd "$1"
    for pattern in "${patterns[@]}"; do
        compgen -G "$pattern" >/dev/null || missing+=("$pattern")
    done
    [ ${#missing[@]} = 0 ] || fail "missing from $1: ${missing[*]}"
    # GitHub renames such files, after which the signed SHA256SUMS does not match them.
    renamed=$(LC_ALL=C compgen -G '*[!A-Za-z0-9._-]*') || true
    [ -z "$renamed" ] || fail "GitHub does not keep these file names: $renamed"
}

[[ $# -ge 2 && $1 =~ ^(tag|files)$ ]] || fail "usage: check.sh tag <tag> | check.sh files <directory> <architecture>..."
"check_$1" "${@:2}"
