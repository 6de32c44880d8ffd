# shellcheck shell=bash disable=SC2154 # fetch.sh sources this, and sets cache and log
# The launchers for the suite `manual`: Debian's init script, and the scripts of Apache's tarball.

debian debian-zookeeper "zookeeper zookeeperd" "Debian's ZooKeeper packages"

apache_scripts() {
    local folder=$cache/apache-scripts
    filled apache-scripts bin && return
    echo "fetch: Apache ZooKeeper's scripts"
    rm -rf "$folder"
    mkdir -p "$folder/source"
    # The original archive lacks Debian's patches.
    if (c_secure_source "$folder" && tar -xf zookeeper_*.orig.tar.?z -C "$folder" --strip-components=1 \
        --wildcards --no-wildcards-match-slash '*/bin') >>"$log" 2>&1; then
        stamp apache-scripts bin
    else
        missing "Apache ZooKeeper's scripts" "cannot unpack Debian's source package"
    fi
    rm -rf "$folder/source" "$folder/apt"
}
apache_scripts
