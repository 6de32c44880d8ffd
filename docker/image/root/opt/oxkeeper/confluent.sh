#!/bin/bash
# The commands of Confluent's cp-zookeeper image. Each is a link to this script.
set -eu
name=${0##*/}
generated=${ZOO_CONF_DIR:-/conf}/confluent
properties=/etc/kafka/zookeeper.properties
# In the order of JVM_FLAG_VARS in ox-container, from the lowest precedence to the highest.
server_flags="${JAVA_TOOL_OPTIONS:-} ${JDK_JAVA_OPTIONS:-} ${KAFKA_HEAP_OPTS:-} ${KAFKA_JVM_PERFORMANCE_OPTS:-} \
${KAFKA_GC_LOG_OPTS:-} ${KAFKA_JMX_OPTS:-} ${KAFKA_LOG4J_OPTS:-} ${KAFKA_OPTS:-} ${EXTRA_ARGS:-} ${_JAVA_OPTIONS:-}"
client_flags="${JAVA_TOOL_OPTIONS:-} ${JDK_JAVA_OPTIONS:-} ${KAFKA_OPTS:-} ${_JAVA_OPTIONS:-} ${CLIENT_JVMFLAGS:-}"

fail() {
    echo "$name: $1" >&2
    exit 1
}

# Runs the server with the keys in a file, and the system properties in the variables.
start_server() { # file
    local file data owner user=()
    file=$(realpath -qe "$1") || fail "$1 does not exist; mount it, or run /etc/confluent/docker/run"
    export SERVER_JVMFLAGS="$server_flags ${SERVER_JVMFLAGS:-}"
    export ZOO_LOG4J_PROP=${ZOOKEEPER_LOG4J_ROOT_LOGLEVEL:-${ZOO_LOG4J_PROP:-}}
    # Files that root creates would be unusable for the volume's owner.
    data=$(sed -n 's/^ *dataDir *= *//p' "$file" | tail -n 1)
    if [ "$EUID" = 0 ] && owner=$(stat -c %u:%g "$data" 2>/dev/null); then
        user=(gosu "$owner")
    fi
    exec "${user[@]}" /opt/oxkeeper/bin/zkServer.sh start-foreground "$file"
}

case $name in
    run)
        exec /oxkeeper container drop-in --like confluent -- zkServer.sh start-foreground
        ;;
    configure)
        /oxkeeper container drop-in --like confluent -- true
        # It is a link to the generated file, unless a script replaced it or a volume hides /etc/kafka.
        [ $properties -ef "$generated/zoo.cfg" ] || cat "$generated/zoo.cfg" >$properties
        ;;
    ensure) ;;
    launch)
        start_server $properties
        ;;
    zookeeper-server-start)
        [[ $# = 1 ]] || fail "expected one argument, the configuration file"
        if { [ ! "$1" -ef "$generated/zoo.cfg" ] || mountpoint -q "$generated/zoo.cfg"; } && [ -n "${!ZOOKEEPER_*}" ]; then
            echo "$1 takes precedence over these variables: ${!ZOOKEEPER_*}" >&2
        fi
        start_server "$1"
        ;;
    zookeeper-shell)
        [ $# -gt 0 ] || fail "usage: zookeeper-shell HOST:PORT [COMMAND]"
        [[ " $* " != *" -zk-tls-config-file "* ]] ||
            fail "-zk-tls-config-file is not supported; pass ZooKeeper's client properties with -client-configuration"
        # Scripts pipe in a command, and expect its result on a line of its own.
        options=()
        [ -t 0 ] || options=(--no-prompt)
        CLIENT_JVMFLAGS=$client_flags exec /oxkeeper shell "${options[@]}" -server "$@"
        ;;
    cub)
        [[ $# = 3 && $1 = zk-ready && $3 =~ ^[1-9][0-9]{0,5}$ ]] ||
            fail "only 'cub zk-ready HOST:PORT SECONDS' is supported"
        sasl=${ZOOKEEPER_SASL_ENABLED:-}
        [ "${sasl,,}" = false ] || export CLIENT_JVMFLAGS=$client_flags
        /oxkeeper shell --quiet -server "$2" -timeout "${3}000" -waitforconnection version >/dev/null || exit 1
        ;;
    *) fail "unknown command" ;;
esac
