#!/usr/bin/env bash
# Packs a binary in the layout of Apache's tarball. A fifth argument names the file and its one folder,
# and puts a checksum beside it as Apache's mirrors do.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

name=${5:-oxkeeper-$version-linux-$arch}
top=$work/$name
install -D -t "$top/bin" bin/zk*.sh
install "$binary" "$top/bin/oxkeeper"
lay_out_stand_in "$top/java" ../../bin/oxkeeper
install -Dm644 -t "$top/conf" conf/zoo_sample.cfg
# Roles copy jars there.
mkdir "$top/lib"
lay_out_documents "$top"
lay_out_manuals "$top/share"
install -Dm644 -t "$top/share/systemd" "$here"/service/zookeeper-backup.*
sed -Ei 's,/usr/share/(zookeeper|doc/oxkeeper),/opt/zookeeper,' "$top"/share/systemd/*
cp "$top/LICENSE" "$top/LICENSE.txt"

tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c "$name" |
    gzip -n >"$top.tar.gz"
mv "$top.tar.gz" "$out"
[ $# -lt 5 ] || (cd "$out" && sha512sum "$name.tar.gz" >"$name.tar.gz.sha512")
