# Read by fetch.sh: actionlint from conda-forge, unless it is in PATH.
# shellcheck shell=bash disable=SC2154 # cache and log are fetch.sh's

actionlint_from_conda() { # version
    command -v actionlint >/dev/null && return
    filled actionlint "$1" && return
    command -v micromamba >/dev/null || { missing actionlint "no actionlint or micromamba in PATH"; return; }
    echo "fetch: actionlint $1"
    rm -rf "${cache:?}/actionlint"
    if micromamba create -y -q --no-deps -p "$cache/actionlint" -c conda-forge "actionlint=$1" >>"$log" 2>&1; then
        stamp actionlint "$1"
    else
        missing actionlint "micromamba failed"
    fi
}

actionlint_from_conda 1.7.12
