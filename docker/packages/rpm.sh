#!/usr/bin/env bash
# Packs a binary as an .rpm.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"
needs rpmbuild "the .rpm"

lay_out_system "$work/root" usr/lib/systemd/system
rpmbuild --quiet -bb --target "$arch-linux" --define "_topdir $work/rpm" --define "_dbpath $work/db" \
    --define "ox_root $work/root" --define "ox_version $package_version" "$here/rpm/oxkeeper.spec"
mv "$work/rpm/RPMS/$arch"/*.rpm "$out"
