#!/usr/bin/env bash
# base.sh FILE [amd64|arm64]: writes the base of the drop-in image as a tar archive, for builds without a registry.
# It is Debian 12 with packages.txt, from DEBIAN_MIRROR or else from where this machine gets Debian.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
archive=${1:?missing output file}

if [ "$(id -u)" != 0 ] || ! command -v debootstrap >/dev/null; then
    echo "base.sh requires root and debootstrap. Set BASE=debian:12-slim to pull the base image instead." >&2
    exit 1
fi
mirror=${DEBIAN_MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)}

mkdir -p "$(dirname "$archive")"
root=$(mktemp -d "$archive.XXXXXX")
trap 'rm -rf --one-file-system "$root" "$archive.tmp"' EXIT
chmod 755 "$root"
debootstrap --variant=minbase ${2:+"--arch=$2"} --include="$(paste -sd, "$here/packages.txt")" \
    bookworm "$root" ${mirror:+"$mirror"}

# Nothing of this machine stays in the image.
cat >"$root/etc/apt/sources.list" <<SOURCES
deb http://deb.debian.org/debian bookworm main
deb http://deb.debian.org/debian-security bookworm-security main
SOURCES
: >"$root/etc/resolv.conf"
: >"$root/etc/hostname"
find "$root"/var/{cache/apt,lib/apt/lists,log} -type f -delete
find "$root"/usr/share/{info,locale,man} -mindepth 1 -delete
find "$root/usr/share/doc" -type f ! -name copyright -delete

tar --create --numeric-owner --exclude='./dev/*' --directory "$root" --file "$archive.tmp" .
mv "$archive.tmp" "$archive"
