#!/usr/bin/env bash
# `make release-tag` requires that `make release-candidate` has passed, here with stand-in suites.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

page=docs/reference/test-results.md

assert_not_tagged() { # expected part of the report
    assert_fails_with "$1" make release-tag
    assert_equal "$(git tag)" ""
    git diff --exit-code
}

git init --quiet --initial-branch=main checkout
(cd "$root" && cp --parents --recursive .gitignore Cargo.toml Makefile docker/{packages,release} $page "$work/checkout")
cd checkout
echo "## $version" >docs/CHANGELOG.md
cat >docker/release/candidate/suites.txt <<'END'
docs    everything  stand-in
faults  server      stand-in
[optional]
long    server      stand-in
END
printf 'stand-in:\n\t@echo run >>../runs; echo "$(OUTPUT)"\n' >>Makefile
commit_all .

echo "== tagging runs no suite"
assert_not_tagged "run 'make release-candidate'"
[ ! -e ../runs ]

echo "== the last attempt of each required suite must have passed"
make release-candidate
OUTPUT="0 passed, 1 failed, 0 skipped" assert_fails_with "1 failed" make release-candidate SUITES=faults
commit_all .
assert_not_tagged "faults: passed, then failed"
OUTPUT="test disk ... skipped: requires root" assert_fails_with "1 skipped" make release-candidate SUITES=faults
commit_all .
assert_not_tagged "then partly skipped"
make release-candidate SUITES=faults
assert_fails_with "$page" make release-tag

echo "== the committed page must have the current results"
git checkout --quiet $page
assert_not_tagged "$page is outdated"
make release-candidate
commit_all .

echo "== a later commit needs a new pass, unless it changes only the generated results"
for file in Cargo.toml README.md $page; do
    echo >>"$file"
    commit_all .
    assert_not_tagged "then not run"
    make release-candidate
    commit_all .
done
runs=$(<../runs)
make release-tag
assert_equal "$(git tag --points-at HEAD | xargs)" "crates/test-servers/go/v$version v$version"
assert_equal "$(<../runs)" "$runs"
git diff --exit-code

echo "== the release workflow checks the tag without the recorded results"
rm -r target
TAG=v$version make release-check-tag
