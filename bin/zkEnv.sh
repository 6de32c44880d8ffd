# shellcheck shell=bash
# Sourced by the scripts beside it: where the configuration is, what it sets, which binary runs.
#
# In: ZOOBINDIR, and `--config DIR`, which is removed from the arguments.
# Out: ZOOCFGDIR, ZOOCFG (a path), ZOO_LOG_DIR, OXKEEPER, JVMFLAGS, SERVER_JVMFLAGS and
# CLIENT_JVMFLAGS (exported: server and clients take their -D flags from there).

# As `sh`, bash starts in POSIX mode, in which versions before 5.1 have no process substitution.
set +o posix

ZOOKEEPER_PREFIX="$ZOOBINDIR/.."

if [ "${1:-}" = "--config" ]; then
  if [ ! -d "${2:-}" ]; then
    echo "Error: Cannot find conf directory: ${2:-}" >&2
    exit 1
  fi
  ZOOCFGDIR="$2"
  shift 2
fi

# Whether the file $1 is there to be sourced. A shell goes on after a file that it cannot read or parse,
# and a server without its properties might let everybody in: so this ends a script whose verb $2 starts one.
has_settings() {
  [ -f "$1" ] || return 1
  [[ "$2" =~ ^(start|start-foreground|restart|check-config|print-cmd)$ ]] || return 0
  if [ ! -r "$1" ]; then
    echo "$1: the user $(id -un 2> /dev/null) must be able to read it" >&2
    exit 2
  elif head -n 1 "$1" | LC_ALL=C grep -q $'^\xef\xbb\xbf[^#]*='; then
    echo "$1: remove the byte order mark; the shell would skip the first line" >&2
    exit 2
  elif ! "$BASH" -O extglob -n "$1"; then
    echo "$1: fix the syntax error above; the server cannot start without these settings" >&2
    exit 2
  fi
}

# A check of the running server needs these to predict the effect of an edit of the files below.
export OXKEEPER_INHERITED_JVMFLAGS="${JVMFLAGS:-}"
export OXKEEPER_INHERITED_SERVER_JVMFLAGS="${SERVER_JVMFLAGS:-}"

# Only the .deb and the .rpm have this file.
if [ -f "$ZOOBINDIR/zkPackageEnv.sh" ]; then
  # shellcheck source=/dev/null
  . "$ZOOBINDIR/zkPackageEnv.sh"
fi

if [ -z "${ZOOCFGDIR:-}" ]; then
  if [ -e "$ZOOKEEPER_PREFIX/conf" ]; then
    ZOOCFGDIR="$ZOOKEEPER_PREFIX/conf"
  else
    ZOOCFGDIR="$ZOOKEEPER_PREFIX/etc/zookeeper"
  fi
fi

if has_settings "$ZOOCFGDIR/zookeeper-env.sh" "${1:-}"; then
  # shellcheck source=/dev/null
  . "$ZOOCFGDIR/zookeeper-env.sh"
fi

# A name in that folder, or a whole path as Debian has it.
if [[ "${ZOOCFG:-}" != /* || -e "$ZOOCFGDIR/$ZOOCFG" ]]; then
  ZOOCFG="$ZOOCFGDIR/${ZOOCFG:-zoo.cfg}"
fi

if has_settings "$ZOOCFGDIR/java.env" "${1:-}"; then
  # shellcheck source=/dev/null
  . "$ZOOCFGDIR/java.env"
fi

export ZOO_LOG_DIR="${ZOO_LOG_DIR:-$ZOOKEEPER_PREFIX/logs}"

export ZOOCFGDIR JVMFLAGS="${JVMFLAGS:-}" SERVER_JVMFLAGS="${SERVER_JVMFLAGS:-}"
export CLIENT_JVMFLAGS="${CLIENT_JVMFLAGS:-}"

# Stops the binary from parsing the environment files, unless ZOOCFG is in another directory that has
# its own. Those are not run in a shell, because the directory may belong to another user.
mark_settings_as_loaded() {
  local dir
  dir="$(dirname -- "$ZOOCFG")"
  export OXKEEPER_ENV_LOADED_FOR="$ZOOCFG"
  if [ ! "$dir" -ef "$ZOOCFGDIR" ] && [[ -e "$dir/java.env" || -e "$dir/zookeeper-env.sh" ]]; then
    OXKEEPER_ENV_LOADED_FOR="$ZOOCFGDIR"
  fi
}
mark_settings_as_loaded

if [ -n "${ZOO_LOG4J_PROP:-}" ]; then
  export ZOO_LOG4J_PROP
fi

find_oxkeeper() {
  local candidate
  for candidate in "${OXKEEPER_BIN:-}" "$ZOOBINDIR/oxkeeper" \
      "$ZOOKEEPER_PREFIX/target/release/oxkeeper" "$ZOOKEEPER_PREFIX/target/quick/oxkeeper"; do
    if [ -n "$candidate" ] && [ -x "$candidate" ]; then
      echo "$candidate"
      return
    fi
  done
  command -v oxkeeper
}

# shellcheck disable=SC2034 # The scripts that source this run it.
if ! OXKEEPER="$(find_oxkeeper)"; then
  echo "Cannot find the oxkeeper binary: set OXKEEPER_BIN to its path, or install it next to this script or in PATH." >&2
  exit 1
fi

# The value of a key in the configuration file, or in the file $2; the last line counts.
# Escapes and continued lines of the file's syntax are not for a script to know.
setting() {
  [ -f "${2:-$ZOOCFG}" ] || return 0
  # In a UTF-8 locale, a full-width space would count as whitespace. For the server it does not.
  LC_ALL=C sed -n "s/^[[:space:]]*$(key_pattern "$1")[[:space:]]*[=:[:space:]][[:space:]]*//p" "${2:-$ZOOCFG}" \
    | tail -n 1 | LC_ALL=C sed 's/[[:space:]]*$//'
}

key_pattern() {
  printf '%s' "$1" | sed 's/\./\\./g'
}
