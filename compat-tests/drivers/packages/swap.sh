#!/usr/bin/env bash
# The .deb in place of Debian's own packages: swap.sh purge|back|several.
# Those are installed without Java, and the binary of the tarball writes the data in their stead.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"
conf=/etc/zookeeper/conf
theirs() { dpkg -i --force-depends /debian/*.deb; }
booted

theirs
sed -i 's|^dataDir=.*|dataDir=/var/lib/zookeeper|' $conf/zoo.cfg
echo maxSessionTimeout=77000 >>$conf/zoo.cfg
echo 7 >$conf/myid
echo 'JAVA_OPTS="-Xmx1g -Dzookeeper.4lw.commands.whitelist=conf"' >>/etc/default/zookeeper
tar -xzf /dist/oxkeeper-*-linux-"$(uname -m)".tar.gz -C /opt --strip-components=1
systemd-run --unit before --uid zookeeper -p Type=notify /opt/bin/oxkeeper serve $conf/zoo.cfg
PATH=/opt/bin:$PATH write
systemctl stop before
if [ "$1" = several ]; then
    cp -a ${conf}_example ${conf}_cluster
    update-alternatives --install $conf zookeeper-conf ${conf}_cluster 50
fi

apt-get install -y /dist/oxkeeper_*_"$(dpkg --print-architecture)".deb zookeeper- zookeeperd- | tee /root/said
if [ "$1" = several ]; then
    grep -q "several configurations" /root/said
    fails systemctl start zookeeper
    cp -a ${conf}_cluster/. $conf
fi
is_as_before() {
    is_kept
    says maxSessionTimeout=77000 word conf
    [ "$(cat /var/lib/zookeeper/myid)" = 7 ]
    systemctl is-enabled zookeeper
}
systemctl enable --now zookeeper
is_as_before

if [ "$1" = back ]; then
    apt-get remove -y oxkeeper
    theirs
    dpkg --purge oxkeeper
    grep -q 77000 $conf/zoo.cfg
    [ "$(cat /var/lib/zookeeper/myid)" = 7 ]
    [ -x /etc/rc2.d/S01zookeeper ]
    says /kept /opt/bin/zkTxnLogToolkit.sh /var/lib/zookeeper/version-2/log.1
else
    apt-get purge -y zookeeper zookeeperd
    systemctl restart zookeeper
    is_as_before
fi
