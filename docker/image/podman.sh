#!/usr/bin/env bash
# podman.sh STORE ...: podman with a store of its own, and without systemd. The machine's images,
# containers and networks are neither seen nor changed.
set -euo pipefail
store=${1:?missing storage directory}
shift

# vfs works everywhere, but copies the whole image for each container.
driver=vfs
case $(stat --file-system --format=%T "$store") in
    ext2/ext3 | xfs) ! grep -qw overlay /proc/filesystems || driver=overlay ;;
esac

exec podman --root "$store/root" --runroot "$store/run" --tmpdir "$store/tmp" \
    --network-config-dir "$store/networks" --network-backend netavark --storage-driver $driver \
    --runtime runc --cgroup-manager cgroupfs --events-backend none "$@"
