#!/usr/bin/env bash
# Installs Apache ZooKeeper in /srv/zookeeper of a test host, with the launcher that $1 names.
# Apache's and Debian's scripts are the originals. The others are not packaged for Debian, so these
# substitutes only choose a JVM and stop a server in the same way.
set -euo pipefail
main=org.apache.zookeeper.server.quorum.QuorumPeerMain

write_script() {
    { echo '#!/bin/bash'; cat; } >"$1"
    chmod +x "$1"
}

mkdir /srv/zookeeper
cd /srv/zookeeper
cp -r /mnt/cache/apache-scripts/bin bin
cp -r /mnt/cache/jars-3.8.6 lib
ln -s /etc/zookeeper/conf conf
cat >conf/logback.xml <<'END'
<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%d %p %m%n%ex{1}</pattern></encoder></appender>
  <root level="INFO"><appender-ref ref="out"/></root>
</configuration>
END

case $1 in
tarball) ;;
debian)
    cp -r /mnt/cache/debian-zookeeper/root/etc /
    cp /etc/zookeeper/conf_example/environment conf
    jars=("$PWD"/lib/*.jar)
    (IFS=:; echo "CLASSPATH=$PWD/conf:${jars[*]}") >>conf/environment
    mkdir -p /usr/share/java
    touch /usr/share/java/zookeeper.jar
    id zookeeper 2>/dev/null || useradd --system zookeeper
    chown -R zookeeper: /data /logs
    ;;
bigtop)
    write_script /etc/init.d/zookeeper-server <<'END'
ZOOCFGDIR=/etc/zookeeper/conf exec /srv/zookeeper/bin/zkServer.sh "$1"
END
    ;;
kafka)
    ln -s conf config
    ln conf/zoo.cfg config/zookeeper.properties
    write_script bin/zookeeper-server-start.sh <<END
nohup "\${JAVA_HOME:+\$JAVA_HOME/bin/}java" -cp 'conf:lib/*' $main "\$2" >/tmp/zookeeper.out 2>&1 &
echo \$! >/run/zookeeper.pid
END
    write_script bin/zookeeper-server-stop.sh <<'END'
kill "$(cat /run/zookeeper.pid)"
END
    ;;
hbase)
    write_script bin/hbase-daemon.sh <<END
if [ "\$1" = start ]; then
    nohup java -cp 'conf:lib/*' $main conf/zoo.cfg >/tmp/zookeeper.out 2>&1 &
    echo \$! >/run/zookeeper.pid
else
    start-stop-daemon --stop --retry 30 --pidfile /run/zookeeper.pid
fi
END
    ;;
esac
