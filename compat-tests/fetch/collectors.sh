# Sourced by fetch.sh: Telegraf's zookeeper input, for the suite `collectors`.
# shellcheck shell=bash disable=SC2154 # here, cache and log are fetch.sh's
telegraf() {
    local source=$here/drivers/telegraf want
    want=$(cat "$source"/* | cksum)
    filled telegraf "$want" && return
    command -v go >/dev/null || { missing Telegraf "no go in PATH"; return; }
    echo "fetch: Telegraf's zookeeper input"
    mkdir -p "$cache/telegraf"
    # Without optimization, the build is much shorter.
    if (cd "$source" && CGO_ENABLED=0 go build -buildvcs=false -gcflags='all=-N -l -dwarf=false' \
        -o "$cache/telegraf/gather" .) >>"$log" 2>&1; then
        stamp telegraf "$want"
    else
        missing Telegraf "go build failed"
    fi
}

telegraf
