# Sourced by fetch.sh: the clients that the suite `failover` needs. `matrix` and `degraded` also use them.
# shellcheck shell=bash disable=SC2154 # here, cache and log are fetch.sh's
# shellcheck source=/dev/null # Curator 5
. "$here/fetch/gate/curator.sh"

go_client() {
    local want
    want=$(cat "$here/drivers/go/go.mod" "$here/drivers/go/go.sum")
    filled clients/go "$want" && return
    command -v go >/dev/null || { missing go-zookeeper/zk "no go in PATH"; return; }
    echo "fetch: go-zookeeper/zk"
    mkdir -p "$cache/clients/go"
    if (cd "$here/drivers/go" && GOMODCACHE=$cache/clients/go GOFLAGS=-modcacherw go mod download) \
        >>"$log" 2>&1; then
        stamp clients/go "$want"
    else
        missing go-zookeeper/zk "go mod download failed"
    fi
}

go_client
