#!/usr/bin/env bash
# Packs a binary as an .rpm.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"
needs rpmbuild "the .rpm"

lay_out_system "$work/root" usr/lib/systemd/system
license=$(sed -n 's/^======== .*: //p' "$work/root/usr/share/doc/oxkeeper/NOTICE.txt" | sed '1i Apache-2.0' |
    sort -u | sed '/ OR /s/.*/(&)/; 1!s/^/ AND /' | tr -d '\n')
rpmbuild --quiet -bb --target "$arch-linux" --define "_topdir $work/rpm" --define "_dbpath $work/db" \
    --define "ox_license $license" ${repository:+--define "ox_url $repository"} \
    --define "ox_root $work/root" --define "ox_version $package_version" "$here/rpm/oxkeeper.spec"
mv "$work/rpm/RPMS/$arch"/*.rpm "$out/oxkeeper-$file_version-1.$arch.rpm"
