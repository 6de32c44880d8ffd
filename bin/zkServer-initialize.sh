#!/usr/bin/env bash
# Creates the data directories of a new server, and marks them as intentionally empty. Existing data is
# deleted only with --force.

[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@" # Started with `sh`, which is not bash.
script="$(readlink -f "${BASH_SOURCE[0]}")"
ZOOBINDIR="$(cd "$(dirname "$script")" && pwd)"
# shellcheck source=bin/zkEnv.sh
. "$ZOOBINDIR/zkEnv.sh"

usage() {
  cat << END
usage: $0 <parameters>
  Optional parameters:
     -h, --help           Display this message
     --configfile=<file>  ZooKeeper config file ($ZOOCFG)
     --myid=#             Set the myid to be used, if any (1-255)
     --force              Force creation of the data/txnlog dirs
  Do not initialize a replacement disk: its server could elect a leader that lacks acknowledged writes.
END
  exit 1
}

force=""
myid=""
while [ $# -gt 0 ]; do
  case "$1" in
    --configfile=?*) ZOOCFG="${1#*=}" ;;
    --myid=?*) myid="${1#*=}" ;;
    --configfile | --myid)
      [ $# -gt 1 ] || usage
      if [ "$1" = --myid ]; then myid="$2"; else ZOOCFG="$2"; fi
      shift
      ;;
    --force) force=yes ;;
    -h | --help) usage ;;
    *)
      echo "Unknown option: $1"
      usage
      ;;
  esac
  shift
done

if [ -n "$myid" ] && ! [[ "$myid" =~ ^[0-9]+$ ]]; then
  echo "--myid=$myid: the server ID must be a non-negative integer"
  exit 1
fi
if [ ! -e "$ZOOCFG" ]; then
  echo "Unable to find config file at $ZOOCFG"
  exit 1
fi
data_dir="$(setting dataDir)"
data_log_dir="$(setting dataLogDir)"
if [ -z "$data_dir" ]; then
  echo "Unable to determine dataDir from $ZOOCFG"
  exit 1
fi

# A running Oxkeeper server holds these locks, and its data must not be deleted.
in_use() {
  local lock="$1/version-2/oxkeeper.lock"
  # A cleaner may have deleted the lock file. Only exit code 1 means that the directory is locked.
  if [ -d "$1/version-2" ] && command -v flock > /dev/null; then
    flock -n -s "$1/version-2" true 2> /dev/null || [ $? -ne 1 ] || return 0
  fi
  [ -e "$lock" ] || return 1
  if command -v flock > /dev/null; then
    ! flock -n "$lock" true
  elif command -v perl > /dev/null; then
    # macOS has no flock command.
    ! perl -MFcntl=:flock -e 'flock(STDIN, LOCK_EX | LOCK_NB) or exit 1' < "$lock"
  else
    echo "Cannot check $lock without flock or perl. If no server is running, delete that file"
    exit 1
  fi
}

if [ -n "$force" ]; then
  for dir in "$data_dir" "${data_log_dir:-$data_dir}"; do
    if in_use "$dir"; then
      echo "A server is using $dir: stop it first"
      exit 1
    fi
  done
  echo "Force enabled, data/txnlog directories will be re-initialized"
elif [ -d "$data_dir/version-2" ]; then
  echo "ZooKeeper data directory already exists at $data_dir (or use --force to force re-initialization)"
  exit 1
elif [ -n "$data_log_dir" ] && [ -d "$data_log_dir/version-2" ]; then
  echo "ZooKeeper txnlog directory already exists at $data_log_dir (or use --force to force re-initialization)"
  exit 1
fi

for dir in "$data_dir" "${data_log_dir:-$data_dir}"; do
  rm -rf "$dir/myid" "$dir/version-2" && mkdir -p "$dir/version-2" || exit 1
done
if [ -n "$myid" ]; then
  echo "Using myid of $myid"
  echo "$myid" > "$data_dir/myid" || exit 1
else
  echo "No myid provided, be sure to specify it in $data_dir/myid if using non-standalone"
fi
echo "If this server replaces a member that has lost its data, delete $data_dir/initialize before you start it." \
  "Otherwise it can elect a leader that lacks acknowledged writes" >&2
touch "$data_dir/initialize"
