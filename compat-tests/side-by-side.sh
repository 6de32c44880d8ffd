#!/usr/bin/env bash
# Runs the test programs of the workspace several at a time: most of them wait for timeouts of real
# servers, and `cargo test` runs one after the other. Each program's output is printed in one piece when
# it has ended. Fails if any program fails, and repeats their panics at the end.
#
#   cargo test --workspace --no-run --message-format=json | side-by-side.sh
set -euo pipefail

lanes=${OX_LANES:-3}
# These take the whole machine, or judge how soon a server answers. They run last, and alone.
alone='flood|pressure|console'
# These take longest, and begin first.
long='tls|faults|seeds|mixed|doctor|sasl|reconfig'

outputs=$(mktemp -d)
trap 'rm -rf "$outputs"' EXIT

run() { # the folder of a package, one of its programs
    local name=${2##*/} status=0
    local TIMEFORMAT="${1##*/}/${name%-*} took %0R s, of the processors %0U + %0S s"
    { time (cd "$1" && CARGO_MANIFEST_DIR=$1 "$2"); } </dev/null >"$outputs/$name" 2>&1 || status=$?
    ((status == 0)) || echo "error: $2 ended with $status" >>"$outputs/$name"
    flock "$outputs" cat "$outputs/$name"
    ((status == 0))
}
export -f run
export outputs

run_all() { # how many at a time; reads lines of a folder and a program
    tr '\t' '\n' | xargs --no-run-if-empty --delimiter='\n' --max-args=2 --max-procs="$1" bash -c 'run "$@"' _
}

programs=$(sed -nE 's|.*"manifest_path":"([^"]*)/Cargo.toml".*"profile":\{[^}]*"test":true.*"executable":"([^"]*)".*|\1\t\2|p')
named() { # names, options of grep
    grep -E "${@:2}" "/($1)-[0-9a-f]+$" <<<"$programs" || true
}

status=0
{ named "$long"; named "$long|$alone" --invert-match; } | run_all "$lanes" || status=1
named "$alone" | run_all 1 || status=1
for output in "$outputs"/*; do
    if grep -q '^error: .* ended with' "$output"; then
        grep --text --after-context=3 --max-count=5 'panicked at' "$output" | cut -c -400 || true
    fi
done
exit $status
