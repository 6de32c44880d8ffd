# shellcheck shell=bash disable=SC2154 # fetch.sh sets cache and log.
# Sourced by fetch.sh: the fresh systems on which `make compat-packages` installs, in roots/<name>/root.

debian_root() { # name, suite, more packages
    local folder=roots/$1 packages=systemd,systemd-sysv,dbus,logrotate,adduser,libnss-myhostname$3
    filled "$folder" "$packages" && return
    command -v debootstrap >/dev/null && [ "$(id -u)" = 0 ] ||
        { missing "the $1 root file system" "requires root and debootstrap"; return; }
    echo "fetch: the $1 root file system"
    rm -rf --one-file-system "${cache:?}/$folder"
    mkdir -p "$cache/$folder"
    # What it mounts goes with it, however it ends.
    if unshare --mount debootstrap --variant=minbase --include="$packages" "$2" "$cache/$folder/root" \
        >>"$log" 2>&1; then
        rm -f "$cache/$folder"/root/var/cache/apt/archives/*.deb "$cache/$folder"/root/var/lib/apt/lists/*_*
        stamp "$folder" "$packages"
    else
        missing "the $1 root file system" "debootstrap failed"
    fi
}

debian_root debian-12 bookworm ,rpm
debian_root debian-11 bullseye ,rpm
debian roots/musl "musl busybox-static bash-static" "the musl and BusyBox root file system"
