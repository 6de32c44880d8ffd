#!/usr/bin/env bash
# The life of a package under systemd: package.sh deb|rpm.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

use_package_type "$1"
conf=/etc/zookeeper/conf
log=/var/log/zookeeper/zookeeper.log
booted

echo "== installed, and not started"
add dist
verify
[ "$(unit ActiveState)" = inactive ]
[ -z "$(systemd-analyze verify zookeeper.service 2>&1 || echo refused)" ]
echo "maxSessionTimeout=77000" >>$conf/zoo.cfg
echo 'JAVA_OPTS="-Dzookeeper.4lw.commands.whitelist=* -Dzookeeper.audit.enable=true"' >>$conf/environment

echo "== serves when systemctl returns, without privileges"
systemctl enable --now zookeeper
says "Mode: standalone" zkServer.sh status
says "Mode: standalone" unit StatusText
write
pid=$(unit MainPID)
says zookeeper stat -c %U "/proc/$pid"
grep -q '^Seccomp:.2' "/proc/$pid/status"
grep -q '^CapBnd:.0*$' "/proc/$pid/status"
grep -q ' /usr ro,' "/proc/$pid/mountinfo"
eventually grep -q /kept /var/log/zookeeper/zookeeper_audit.log

echo "== a reload keeps the process"
systemctl reload zookeeper
is_kept
[ "$(unit MainPID)" = "$pid" ]

echo "== the backup timer is disabled, and its service writes a backup"
[ -z "$(systemd-analyze verify zookeeper-backup.timer 2>&1 || echo refused)" ]
fails systemctl is-enabled zookeeper-backup.timer
systemctl enable --now zookeeper-backup.timer
systemctl start zookeeper-backup.service
says "can be restored" oxkeeper backup verify /var/lib/zookeeper-backup/*.tar

echo "== the script does not start a second server"
says "FAILED TO START" zkServer.sh start
is_kept

echo "== keeps logging after a rotation"
logrotate --force /etc/logrotate.d/oxkeeper
says "binding to port" zcat $log.1.gz
fails grep -q "binding to port" $log
kill -QUIT "$pid"
eventually grep -qI myid $log

echo "== restarts after kill -9"
kill -9 "$pid"
eventually says 1 unit NRestarts
eventually says running unit SubState
is_kept

echo "== startup fails with an invalid configuration, and is retried"
echo "tickTime=soon" >>$conf/zoo.cfg
fails systemctl restart zookeeper
eventually says tickTime journalctl -t oxkeeper
sed -i '$d' $conf/zoo.cfg
eventually says running unit SubState

echo "== startup fails with an unreadable environment file"
chmod 600 $conf/environment
fails systemctl restart zookeeper
eventually says "must be able to read" journalctl -t oxkeeper
systemctl stop zookeeper
chmod 644 $conf/environment
systemctl start zookeeper

echo "== a removal stops it, and leaves data and configuration"
pid=$(unit MainPID)
remove
[ ! -e "/proc/$pid" ]
[ -z "$(find /usr /lib/ /etc/systemd /etc/logrotate.d -name '*keeper*' -o -name 'zk*.sh')" ]
add dist
systemctl start zookeeper
says maxSessionTimeout=77000 word conf
is_kept

echo "== it stops cleanly"
systemctl stop zookeeper
[ "$(unit Result)" = success ]

echo "== the service refuses to start if it cannot read data that root wrote"
(umask 077 && zkServer.sh start)
eventually zkServer.sh status
says Created zkCli.sh create /by-root
zkServer.sh stop
fails systemctl start zookeeper
eventually says "Permission denied" journalctl -t oxkeeper
chown -R zookeeper: /var/{lib,log}/zookeeper
systemctl restart zookeeper
says "by-root, kept" zkCli.sh ls /
