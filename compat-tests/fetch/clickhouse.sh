# Sourced by fetch.sh: an embedded ClickHouse and Debian's server, for the suite `clickhouse`.
# shellcheck shell=bash disable=SC2154 # here, cache and log are fetch.sh's
chdb() {
    local requirements=$here/drivers/clickhouse/requirements.txt folder=$cache/chdb want
    want=$(cat "$requirements")
    filled chdb "$want" && return
    command -v python3 >/dev/null || { missing chdb "no python3 in PATH"; return; }
    echo "fetch: $want"
    rm -rf "$folder"
    # Its dependencies serve only data frames.
    if python3 -m venv "$folder" >>"$log" 2>&1 &&
        "$folder/bin/pip" install -q --disable-pip-version-check --no-deps -r "$requirements" >>"$log" 2>&1; then
        stamp chdb "$want"
    else
        rm -rf "$folder"
        missing chdb "venv or pip failed"
    fi
}

chdb
debian clickhouse-server "clickhouse-server clickhouse-common libboost-filesystem1.74.0 \
libboost-program-options1.74.0 libcapnp-0.9.2 libcctz2 libcpuinfo0 libdouble-conversion3 libfarmhash0 libicu72 \
libjemalloc2 libltdl7 libmariadb3 libmetrohash1 libodbc2 libpcre3 libpococrypto80 libpocodata80 \
libpocodataodbc80 libpocofoundation80 libpocojson80 libpocomongodb80 libpoconet80 libpoconetssl80 \
libpocoutil80 libpocoxml80 librdkafka1 libre2-9" "the ClickHouse server"
