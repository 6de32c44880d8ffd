#!/usr/bin/env bash
# The workflows pass actionlint, call only existing make targets, and gate a release on x86-64 Linux only.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

PATH=$PATH:$OX_CACHE/actionlint/bin:$OX_CACHE/shellcheck/root/usr/bin
cd "$root"
actionlint .github/workflows/*.yml

targets=$(make --quiet help)
commands=$(sed -En 's/^ *(- )?run: *//p' .github/workflows/*.yml .github/actions/*/action.yml)
while read -r command; do
    [[ $command =~ ^(make\ [a-z-]+)(\ [A-Z_]+=[^\ \;\&\|]+)*$ ]] || { echo "not a single make target: $command" >&2; exit 1; }
    grep -q "^${BASH_REMATCH[1]} " <<<"$targets" || { echo "no such target: $command" >&2; exit 1; }
done <<<"$commands"

# A release waits only for the platform on which the tests have been run.
mapfile -t called < <(sed -n 's|^ *uses: \./\(\.github/workflows/\)|\1|p' .github/workflows/release.yml)
assert_equal "$(sed -n 's/^ *runs-on: //p' .github/workflows/release.yml "${called[@]}" | sort -u)" ubuntu-24.04
