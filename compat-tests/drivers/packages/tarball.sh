#!/usr/bin/env bash
# The tarball, handled as roles handle Apache's: a folder for each version, and a link to the one in use.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

unpack() { # dist or next
    mkdir -p "/opt/$1"
    tar -xzf "/$1"/oxkeeper-*-linux-"$(uname -m)".tar.gz -C "/opt/$1" --strip-components=1
    cp "/opt/$1"/conf/zoo{_sample,}.cfg
    ln -sfn "/opt/$1" /opt/zookeeper
}
PATH=/opt/zookeeper/bin:$PATH

unpack dist
zkServer.sh start
eventually says "Mode: standalone" zkServer.sh status
write

# As RHEL has it. The module belongs to another glibc than the one in the binary.
echo "hosts: files dns myhostname" >/etc/nsswitch.conf
echo "127.0.0.7 zoo7" >>/etc/hosts
says "Mode: standalone" oxkeeper four-letter-word zoo7 2181 srvr
says "failed to lookup" oxkeeper four-letter-word only-the-module-knows.localhost 2181 srvr

before=$(cat /var/lib/zookeeper/zookeeper_server.pid)
unpack next
zkServer.sh restart
eventually zkServer.sh status
after=$(cat /var/lib/zookeeper/zookeeper_server.pid)
[ "$before" != "$after" ]
says /opt/next/bin/oxkeeper readlink "/proc/$after/exe"
is_kept
zkCleanup.sh -n 3
says /kept zkTxnLogToolkit.sh /var/lib/zookeeper/version-2/log.1

says STOPPED zkServer.sh stop
fails zkServer.sh status
rm -r /opt/{zookeeper,dist,next}
[ -s /var/lib/zookeeper/version-2/log.1 ]
