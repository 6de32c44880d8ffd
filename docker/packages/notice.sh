#!/usr/bin/env bash
# Prints the licences of what is linked into the binary: notice.sh <architecture>.
set -euo pipefail
cat <<'END'
Oxkeeper is under the Apache License 2.0. It is no project of the Apache Software Foundation, which owns
the marks Apache and ZooKeeper.

The static binary contains Rust's standard library (MIT OR Apache-2.0), the GNU C Library
(LGPL-2.1-or-later) and the crates below. `make dist-binaries` in Oxkeeper's source links it anew, with the
C library of the machine.
END
declare -A first
cargo tree --quiet --locked -p oxkeeper --target "$1-unknown-linux-gnu" --edges normal,no-proc-macro \
    --prefix none --format '{p} {l}' | grep -v -e ' (/' -e '(\*)$' | sort -u |
    while read -r name version licence; do
        printf '\n======== %s %s: %s\n' "$name" "$version" "$licence"
        sources=("${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$name-${version#v}")
        for file in "${sources[0]}"/{,*/}{LICEN[CS]E,COPYING,NOTICE}*; do
            [ -f "$file" ] || continue
            sum=$(sha256sum <"$file")
            printf '\n-------- %s\n' "${file#"${sources[0]}/"}"
            if [ -n "${first[$sum]:-}" ]; then
                echo "The same text as for ${first[$sum]}."
            else
                first[$sum]=$name
                cat "$file"
            fi
        done
    done
