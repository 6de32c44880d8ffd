#!/usr/bin/env bash
# Creates a draft release on GitHub with the signed files of a directory: attach.sh <directory>.
# The release notes are this version's section of the changelog.
set -euo pipefail
dist=$(realpath "${1:?usage: attach.sh <release directory>}")
cd "$(dirname "$0")/../.."
version=$(docker/release/names.sh version)

[ -f "$dist/SHA256SUMS.asc" ] || { echo "attach.sh: $dist is not signed: run 'make release-sign'" >&2; exit 1; }
(cd "$dist" && sha256sum --check --quiet SHA256SUMS)
options=(--draft --verify-tag --title "Oxkeeper $version" --notes-file -)
[[ $version != *-* ]] || options+=(--prerelease)
awk -v heading="## $version" '/^## / { selected = $0 == heading; next } selected' docs/CHANGELOG.md |
    gh release create "v$version" "${options[@]}" "$dist"/*
