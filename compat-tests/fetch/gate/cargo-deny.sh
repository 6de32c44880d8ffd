# Read by fetch.sh: cargo-deny from PATH, or else from conda-forge. Compiling it would take minutes.
# shellcheck shell=bash disable=SC2154 # cache and log are fetch.sh's

cargo_deny() { # version
    command -v cargo-deny >/dev/null && return
    filled cargo-deny "$1" && return
    command -v micromamba >/dev/null || { missing cargo-deny "no cargo-deny or micromamba in PATH"; return; }
    echo "fetch: cargo-deny $1"
    rm -rf "${cache:?}/cargo-deny"
    if micromamba create -y -q -p "$cache/cargo-deny" -c conda-forge "cargo-deny=$1" >>"$log" 2>&1; then
        stamp cargo-deny "$1"
    else
        missing cargo-deny "micromamba failed"
    fi
}

cargo_deny 0.19.0
