# shellcheck shell=bash
# Sourced by zkEnv.sh: the paths of the .deb and the .rpm, and the files in which Debian keeps settings.

ZOO_LOG_DIR="${ZOO_LOG_DIR:-/var/log/zookeeper}"
ZOOCFGDIR="${ZOOCFGDIR:-/etc/zookeeper/conf}"

# These settings apply only to the service's configuration directory.
if [ "$ZOOCFGDIR" -ef /etc/zookeeper/conf ]; then
  defaults=/etc/default/zookeeper
  [ -e "$defaults" ] || defaults=/etc/default/oxkeeper
  for settings in /etc/zookeeper/conf/environment "$defaults"; do
    if has_settings "$settings" "${1:-}" && [ -r "$settings" ]; then
      # shellcheck source=/dev/null
      . "$settings"
    fi
  done
  SERVER_JVMFLAGS="${JAVA_OPTS:-} ${SERVER_JVMFLAGS:-}"
fi
