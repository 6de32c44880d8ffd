# shellcheck shell=bash disable=SC2154 # fetch.sh sources this, and sets here, cache and log
# What the suites `images` and `chart` need to run containers: podman and a base image. Podman looks
# for its helpers at fixed paths, so it is installed on the machine and not unpacked into the cache.

container_tools() {
    local packages=(podman runc netavark iptables iproute2 debootstrap)
    dpkg -s "${packages[@]}" >/dev/null 2>&1 && return
    echo "fetch: installing ${packages[*]}"
    { apt-get update && apt-get install -y --no-install-recommends "${packages[@]}"; } >>"$log" 2>&1 ||
        missing podman "apt-get install failed; it needs root"
}

base_image() {
    local want
    want=$(cat "$here"/../docker/image/{base.sh,packages.txt} | cksum)
    filled base-image "$want" && return
    echo "fetch: a base image (debootstrap)"
    if "$here/../docker/image/base.sh" "$cache/base-image/base.tar" >>"$log" 2>&1; then
        stamp base-image "$want"
    else
        missing "a base image" "docker/image/base.sh failed"
    fi
}

container_tools
base_image
