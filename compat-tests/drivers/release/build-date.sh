#!/usr/bin/env bash
# The build script of ox-metrics finds the commit time in each form of the source. The crate is a stub.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

unset SOURCE_DATE_EPOCH
crate=crates/core/ox-metrics
git init --quiet --initial-branch=main origin
mkdir -p origin/$crate/src origin/docker/release
(cd "$root" && cp --parents .gitattributes docker/release/stage.sh $crate/build.rs $crate/commit-time "$work/origin")
printf '[package]\nname = "stub"\nversion = "1.0.0"\nedition = "2024"\n' >origin/$crate/Cargo.toml
printf '[profile.quick]\ninherits = "release"\n' >>origin/$crate/Cargo.toml
echo 'fn main() { print!(env!("OX_BUILD_DATE")) }' >origin/$crate/src/main.rs
printf 'target\nCargo.lock\n' >origin/.gitignore

commit_at() { # time
    echo "$1" >origin/file
    GIT_COMMITTER_DATE=$1 commit_all origin
}
build() { # directory, cargo options...
    (cd "$1" && cargo run --offline "${@:2}" 2>"$work/log") || { cat log >&2; return 1; }
}
assert_not_recompiled() { assert_equal "$(sed -n /Compiling/p log)" ""; }

commit_at "2024-03-01 01:59:00 +0200"
first="2024-02-29 23:59"
for profile in dev quick release; do
    assert_equal "$(build origin/$crate --profile $profile)" "$first"
done
build origin/$crate --release >/dev/null
assert_not_recompiled

echo "== only a release build follows HEAD"
commit_at "2025-12-31 12:00:00 +0000"
second="2025-12-31 12:00"
for profile in dev quick; do
    build origin/$crate --profile $profile >/dev/null
    assert_not_recompiled
done
assert_equal "$(build origin/$crate --release)" "$second"

echo "== SOURCE_DATE_EPOCH takes precedence"
assert_equal "$(SOURCE_DATE_EPOCH=4107542400 build origin/$crate)" "2100-03-01 00:00"
SOURCE_DATE_EPOCH=today assert_fails_with 'SOURCE_DATE_EPOCH is \"today\"' build origin/$crate

echo "== a source archive"
mkdir archive
git -C origin archive HEAD | tar -C archive -x
assert_equal "$(build archive/$crate)" "$second"

echo "== a crate that is packaged from the repository or from the archive"
for source in origin archive; do
    $source/docker/release/stage.sh staged-$source
    (cd staged-$source/$crate && cargo package --quiet --offline --allow-dirty --no-verify)
    assert_equal "$(tar -xOf staged-$source/$crate/target/package/*.crate stub-1.0.0/commit-time)" 1767182400
done

echo "== a Docker context, which has no Git configuration"
git clone --quiet origin context
rm context/.git/config
assert_equal "$(build context/$crate)" "$second"

echo "== a copy inside another repository"
git clone --quiet origin origin/vendored
rm -rf origin/vendored/.git
assert_equal "$(build origin/vendored/$crate)" "1970-01-01 00:00"
assert_contains "$(<log)" "set SOURCE_DATE_EPOCH"
