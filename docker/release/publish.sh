#!/usr/bin/env bash
# Publishes the crates of the current commit to Cargo's default registry, or to CARGO_REGISTRY_DEFAULT.
# It waits out rate limits and skips what it has already published, so it can be interrupted and rerun.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/../.."
registry=${CARGO_REGISTRY_DEFAULT:-crates-io}
version=$("$here/names.sh" version)
commit=$(git rev-parse HEAD)

fail() {
    echo "publish.sh: $1" >&2
    exit 1
}

[ -n "$("$here/names.sh" repository)" ] || fail "no repository is set: run 'make set-repository'"
[ -z "$(git status --porcelain)" ] || fail "the working tree has uncommitted changes"
[ "$(git rev-parse --quiet --verify "v$version^{commit}")" = "$commit" ] ||
    fail "HEAD is not tagged v$version: run 'make release-tag', or check out the tag"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"$here/stage.sh" "$work/source"
crates=$(python3 "$here/crate_order.py")
cd "$work"

pending=()
for crate in $crates; do
    if ! output=$(cargo info --registry "$registry" "$crate@$version" 2>&1); then
        [[ $output = *"could not find"* ]] || fail "cannot look up $crate: $output"
        pending+=("$crate")
    # `cargo info` has unpacked it. If it were another project's, our crates would depend on that code.
    elif grep -qsF "$commit" "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$crate-$version/.cargo_vcs_info.json"; then
        echo "publish.sh: $crate $version is already published"
    else
        fail "$crate $version exists in $registry, but was not published from commit $commit"
    fi
done

cd source
for crate in "${pending[@]}"; do
    # The only change in the copy is the commit time.
    until cargo publish --locked --allow-dirty --registry "$registry" --package "$crate" 2>&1 | tee ../output; do
        grep -qE '(status|got) 429' ../output || fail "cannot publish $crate; rerun to continue with it"
        # crates.io names the time of the next permitted upload, and admits a new crate every 10 minutes.
        time=$(sed -n 's/.*try again after \(.* GMT\).*/\1/p' ../output)
        seconds=$(($(date --date "${time:-10 minutes}" +%s) - $(date +%s)))
        seconds=$((seconds < 5 ? 5 : seconds))
        echo "publish.sh: rate limited; retrying $crate in $seconds s"
        sleep "$seconds"
    done
done
