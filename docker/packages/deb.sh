#!/usr/bin/env bash
# Packs a binary as a .deb.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"
needs dpkg-deb "the .deb"

declare -A debian=([x86_64]=amd64 [aarch64]=arm64)
root=$work/root
lay_out_system "$root" lib/systemd/system
install -t "$root/usr/share/oxkeeper" "$here/deb/take-over.sh"
mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
cp "$root"/usr/share/doc/oxkeeper/{NOTICE.txt,copyright}
size=$(find "$root" -type f -printf '%s\n' | awk '{ sum += int($1 / 1024) + 1 } END { print sum }')

for script in postinst prerm postrm; do
    install -D "$here/deb/$script.sh" "$root/DEBIAN/$script"
done
sed -e "s/@VERSION@/$package_version-1/; s/@ARCH@/${debian[$arch]}/; s/@SIZE@/$size/" \
    -e "s|@REPOSITORY@|$repository|; /^Homepage: \$/d" \
    "$here/deb/control" >"$root/DEBIAN/control"
echo /etc/logrotate.d/oxkeeper >"$root/DEBIAN/conffiles"
(cd "$root" && find lib usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
# Ubuntu's dpkg-deb would choose zstd, which Debian 11 cannot read.
dpkg-deb --root-owner-group -Zgzip -z6 --build "$root" "$out/oxkeeper_$file_version-1_${debian[$arch]}.deb"
