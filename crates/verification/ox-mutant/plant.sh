#!/usr/bin/env bash
# Copies the sources into a directory, and applies the planted bugs to the copy in name order.
# In an earlier copy, only the files that differ are replaced, so Cargo rebuilds nothing else.
set -euo pipefail
export LC_ALL=C
here=$(cd "$(dirname "$0")" && pwd)
# Refuses any other existing directory, because its files would be deleted.
grep -qs 'IS_PLANTED: bool = true' "${1:?usage: plant.sh DIRECTORY}/crates/verification/ox-mutant/src/lib.rs" ||
    [ ! -e "$1" ] || { echo "$1 exists and is not a patched copy; remove it" >&2; exit 1; }
copy=$(cd "$(dirname "$1")" && pwd)/$(basename "$1")
work=$(mktemp -d "$copy.XXXXXX")
trap 'rm -rf "$work"' EXIT
mkdir "$work/source"
cd "$work/source"

# With new modification times, Cargo also rebuilds a file that is no longer patched.
tar -c -C "$here/../../.." --exclude target Cargo.toml Cargo.lock README.md compat-tests crates docs | tar -xm
# Inside another repository, git would resolve the paths from that repository's root.
git init --quiet
for patch in "$here"/patches/*.patch; do
    git apply --recount "$patch" || { echo "cannot apply $patch; update it to match the source" >&2; exit 1; }
done
for manifest in crates/core/*/Cargo.toml; do
    if grep -rqs 'ox_mutant::' "${manifest%/*}/src"; then
        printf '\n[dependencies.ox-mutant]\nworkspace = true\n' >>"$manifest"
    fi
done

# Selecting a package changes the features of its dependencies, and rebuilds them. Each test program
# that a patch names therefore gets a unique name, which selects it within the whole workspace.
awk '/^Detected by: cargo test / { print $6, ($7 == "--lib" ? "lib" : $8) }' "$here"/patches/*.patch | sort -u |
    while read -r package target; do
        crate=crates/core/$package path=tests/$target/main.rs
        [ -f "$crate/$path" ] || path=tests/main.rs
        [ "$target" != lib ] || path=src/lib.rs
        printf '\n[[test]]\nname = "planted-%s-%s"\npath = "%s"\n' "$package" "$target" "$path" >>"$crate/Cargo.toml"
    done

if [ ! -e "$copy" ]; then
    mv "$work/source" "$copy"
    exit
fi
checksums() { find . -type f -exec cksum {} + | sort; }
checksums >"$work/new"
cd "$copy"
checksums >"$work/old"
comm -23 "$work/old" "$work/new" | while read -r _ _ path; do rm "$path"; done
find . -type d -empty -delete
comm -13 "$work/old" "$work/new" | while read -r _ _ path; do
    mkdir -p "${path%/*}"
    cp "$work/source/$path" "$path"
done
