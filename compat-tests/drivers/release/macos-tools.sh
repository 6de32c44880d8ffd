#!/usr/bin/env bash
# The Makefile and the scripts of `make run` need neither /proc nor .SHELLFLAGS, which macOS lacks.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

printf 'pipeline:\n\tfalse | true\n' >pipeline.mk
assert_fails_with "pipeline] Error 1" make -C "$root" -f Makefile -f "$work/pipeline.mk" .SHELLFLAGS=-c pipeline

python3 - "$root/bin/console-flags.sh" <<'END'
import socket, subprocess, sys

def console_port(port):
    script = 'mount -t tmpfs none /proc; . "$0"; console_flags "$1"; echo "${CONSOLE_FLAGS[2]#*=}"'
    return int(subprocess.check_output(["unshare", "--mount", "bash", "-ec", script, sys.argv[1], str(port)]))

with socket.socket() as other:
    other.bind(("127.0.0.1", 0))
    port = other.getsockname()[1]
    assert console_port(port) == port
    other.listen()
    assert console_port(port) == 0
END
