#!/usr/bin/env bash
# Starts, stops and asks a server, with the verbs, words, exit codes and variables that scripts
# around ZooKeeper rely on.

[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@" # Started with `sh`, which is not bash.
script="$(readlink -f "${BASH_SOURCE[0]}")"
ZOOBINDIR="$(cd "$(dirname "$script")" && pwd)"

# shellcheck source=bin/zkEnv.sh
. "$ZOOBINDIR/zkEnv.sh"

verb="$1"
command=("$OXKEEPER" serve)
config=""
for word in "${@:2}"; do
  case "$word" in
    --repair-from-peers) command+=("$word") ;;
    *) config="${config:-$word}" ;;
  esac
done
case "$config" in
  "") ;;
  */*) ZOOCFG="$config" ;;
  *) ZOOCFG="$ZOOCFGDIR/$config" ;;
esac
mark_settings_as_loaded

echo "ZooKeeper JMX is not available, because Oxkeeper does not run on a JVM" >&2
echo "Using config: $ZOOCFG" >&2

data_dir="$(setting dataDir)"
data_log_dir="$(setting dataLogDir)"
own_pid_file="${ZOOPIDFILE:-}"
ZOOPIDFILE="${ZOOPIDFILE:-${data_dir:-$ZOO_LOG_DIR}/zookeeper_server.pid}"
out="$ZOO_LOG_DIR/zookeeper-${USER:-$(id -un 2> /dev/null)}-server-${HOSTNAME:-$(uname -n)}.out"

if [ -n "${ZOO_DATADIR_AUTOCREATE_DISABLE:-}" ]; then
  command+=(-Dzookeeper.datadir.autocreate=false)
fi
command+=("$ZOOCFG")

# Whether there is such a process, whoever owns it. One that has ended and that nobody has asked for
# its exit code is none.
running() {
  if [ -r /proc/self/status ]; then
    # The file is read once, because the process can be reaped at any moment.
    grep -qs '^State:[[:space:]]*[^ZX[:space:]]' "/proc/$1/status"
  else
    kill -0 "$1" 2> /dev/null
  fi
}

# The number in the file, and nothing else that kill would take for a target.
recorded_pid() {
  local pid=""
  { read -r pid < "$ZOOPIDFILE"; } 2> /dev/null
  [[ "$pid" =~ ^[1-9][0-9]*$ ]] && echo "$pid"
}

# Whether process $1 is a server of this data directory, one of Java's included. After a restart of the
# machine, or in a new container, its number may be that of any other program.
serves_here() {
  [ -n "$1" ] && running "$1" || return 1
  # Without /proc the number is all there is.
  [ -r /proc/self/cmdline ] || return 0
  local file word is_server=""
  for file in "/proc/$1/fd/"*; do
    [ "$file" -ef "$data_dir/version-2/oxkeeper.lock" ] && return 0
  done
  # One that has only begun holds no lock yet, one of another user does not show its files, and Java's
  # server has none.
  while IFS= read -r -d '' word; do
    case "$word" in
      serve | *.QuorumPeerMain) is_server=yes ;;
      /*) ;;
      *) word="/proc/$1/cwd/$word" ;;
    esac
    if [ -n "$is_server" ] && [ -f "$word" ]; then
      [ "$word" -ef "$ZOOCFG" ] && return 0
      [ "$(setting dataDir "$word")" -ef "$data_dir" ] && return 0
    fi
  done 2> /dev/null < "/proc/$1/cmdline"
  return 1
}

# With automatic creation off, a missing directory ends here and not in the server.
check_directories() {
  [ -n "${ZOO_DATADIR_AUTOCREATE_DISABLE:-}" ] || return 0
  local directory
  for directory in "$data_dir" "${data_log_dir:-$data_dir}"; do
    if [ ! -d "$directory/version-2" ]; then
      echo "ZooKeeper data directory is missing at $directory fix the path or run initialize"
      exit 1
    fi
  done
}

start() {
  echo -n "Starting zookeeper ... "
  local pid
  pid="$(recorded_pid)"
  if serves_here "$pid"; then
    echo "already running as process $pid."
    exit 1
  fi
  if [ ! -f "$ZOOCFG" ]; then
    echo "FAILED TO START"
    echo "$ZOOCFG: no such file" >&2
    exit 1
  fi
  check_directories
  if [ -n "$own_pid_file" ] || [ -z "${ZOO_DATADIR_AUTOCREATE_DISABLE:-}" ]; then
    mkdir -p "$(dirname "$ZOOPIDFILE")"
  fi
  mkdir -p "$ZOO_LOG_DIR"
  # Found out before there is a server that nobody could stop.
  if ! { : >> "$ZOOPIDFILE"; } 2> /dev/null; then
    echo "FAILED TO WRITE PID"
    echo "Cannot write $ZOOPIDFILE. The server was not started." >&2
    exit 1
  fi
  # Not every BusyBox has nohup.
  (trap '' HUP INT QUIT && exec "${command[@]}") > "$out" 2>&1 < /dev/null &
  pid=$!
  if ! echo -n "$pid" > "$ZOOPIDFILE"; then
    kill "$pid"
    wait "$pid"
    rm -f "$ZOOPIDFILE"
    echo "FAILED TO WRITE PID"
    exit 1
  fi
  sleep 1
  if running "$pid"; then
    echo "STARTED"
  else
    # Another start at the same time may have been the one that succeeded.
    [ "$(recorded_pid)" != "$pid" ] || rm -f "$ZOOPIDFILE"
    echo "FAILED TO START"
    echo "See $out for details" >&2
    exit 1
  fi
}

# Stops process $1, or else the one in the pid file. Fails if the server goes on running.
stop() {
  echo -n "Stopping zookeeper ... "
  if [ -z "${1:-}" ] && [ ! -f "$ZOOPIDFILE" ]; then
    echo "no zookeeper to stop (could not find file $ZOOPIDFILE)"
    return
  fi
  local pid
  pid="${1:-$(recorded_pid)}"
  if ! serves_here "$pid"; then
    echo "no zookeeper to stop ($ZOOPIDFILE does not refer to a running server for this data directory)"
    rm -f "$ZOOPIDFILE"
    return
  fi
  if ! kill "$pid"; then
    echo "FAILED TO STOP"
    return 1
  fi
  # A server ends within ten seconds of SIGTERM.
  local tenths=0
  while running "$pid" && [ "$tenths" -lt 110 ]; do
    sleep 0.1
    tenths=$((tenths + 1))
  done
  if running "$pid"; then
    echo "FAILED TO STOP"
    echo "Process $pid did not exit after SIGTERM. Run 'kill -9 $pid'; no acknowledged writes will be lost." >&2
    return 1
  fi
  rm -f "$ZOOPIDFILE"
  echo "STOPPED"
}

# Whether this user can write the file $1, or create it together with its directories.
can_write() {
  local path="$1"
  if [ -e "$path" ]; then
    [ -w "$path" ] && [ ! -d "$path" ]
    return
  fi
  path="$(dirname -- "$path")"
  while [ ! -e "$path" ] && [ ! -L "$path" ] && [ "$path" != . ]; do
    path="$(dirname -- "$path")"
  done
  [ -d "$path" ] && [ -w "$path" ] && [ -x "$path" ]
}

# Checks the next start, and sets `report`, `status`, and `found` to the running server's process. Sets
# `unrecorded_pid` to a server that `start` has started, and that the pid file no longer names.
run_check() {
  report="$(OXKEEPER_CHECK_AS_CALLER=1 "${command[@]}" --check-config 2>&1)"
  status=$?
  found="$(sed -n 's/^server process: \([0-9]*\)$/\1/p' <<< "$report")"
  # Any other server belongs to a supervisor.
  if ! serves_here "$(recorded_pid)" && [[ "$(readlink "/proc/$found/fd/2")" == */zookeeper-*-server-*.out* ]]; then
    unrecorded_pid="$found"
  fi
}

# Leaves a running server alone if the next one would not start as this user, or would lose data.
check_before_restart() {
  run_check
  [ -n "$found" ] || serves_here "$(recorded_pid)" || grep -qx 'data at risk' <<< "$report" || return 0
  local failure=""
  if [ "$status" -ne 0 ]; then
    failure="$(grep -vx -e 'server process: .*' -e 'data at risk' <<< "$report")"
    failure="${failure:-The check exited with code $status.}"
  elif ! can_write "$out"; then
    failure="Cannot write $out. Give this user access, or set ZOO_LOG_DIR."
  elif ! can_write "$ZOOPIDFILE" && ! can_write "$ZOOPIDFILE.new"; then
    failure="Cannot write $ZOOPIDFILE. Give this user access, or set ZOOPIDFILE."
  else
    grep '^warning: the running server' <<< "$report" >&2
    return 0
  fi
  echo "FAILED TO RESTART"
  echo "$failure" >&2
  echo "The running server was not stopped." >&2
  if ! grep -qx 'data at risk' <<< "$report"; then
    echo "To restart it anyway, run '$0 stop' and then '$0 start'." >&2
  fi
  exit 1
}

# Includes the system properties, because the command may be run in another environment. Each is an
# argument of its own, so that word splitting cannot drop one.
print_command() {
  local name word words=() quoted=()
  if [ -f "$ZOOCFGDIR/java.env" ] || [ -f "$ZOOCFGDIR/zookeeper-env.sh" ]; then
    words=(env)
    for name in ZOO_LOG_DIR ZOO_LOG4J_PROP OXKEEPER_ENV_LOADED_FOR; do
      [ -z "${!name:-}" ] || words+=("$name=${!name}")
    done
  fi
  words+=("${command[@]:0:2}")
  "$OXKEEPER" jvm-properties "$ZOOCFG" > /dev/null || exit 2
  while IFS= read -r -d '' word; do
    words+=("$word")
  done < <("$OXKEEPER" jvm-properties "$ZOOCFG")
  for word in "${words[@]}" "${command[@]:2}"; do
    [[ "$word" =~ ^[[:alnum:]_./:=,+@%-]+$ ]] || printf -v word %q "$word"
    quoted+=("$word")
  done
  echo "${quoted[@]}"
}

unrecorded_pid=""
case "$verb" in
  start)
    start
    ;;
  start-foreground)
    check_directories
    if [ -n "${ZOO_NOEXEC:-}" ]; then
      "${command[@]}"
    else
      exec "${command[@]}"
    fi
    ;;
  print-cmd)
    print_command
    ;;
  check-config)
    exec "${command[@]}" --check-config
    ;;
  stop)
    serves_here "$(recorded_pid)" || run_check
    stop "$unrecorded_pid"
    ;;
  version)
    "$OXKEEPER" version
    ;;
  restart)
    check_before_restart
    stop "$unrecorded_pid" || exit 1
    start
    ;;
  status)
    exec "$OXKEEPER" status "$ZOOCFG"
    ;;
  *)
    echo "Usage: $0 [--config <conf-dir>]" \
      "{start|start-foreground|stop|version|restart|status|print-cmd}" >&2
    echo "       $0 [--config <conf-dir>] check-config" >&2
    ;;
esac
