"""Holds one kazoo lock per session.

See tests/faults/degraded/real/drivers.rs for the protocol.
"""

import logging
import os
import sys
import threading
import time

from kazoo.client import KazooClient, KazooState  # type: ignore[import-untyped]

# kazoo's lock has no callback, so its holder follows the connection state.
EVENTS = {
    KazooState.CONNECTED: ("connected", "acquired"),
    KazooState.SUSPENDED: ("disconnected", "lost"),
    KazooState.LOST: ("ended",),
}


def report(holder: str, *events: str) -> None:
    now = time.time_ns() // 1_000_000
    lines = "".join(f"@ {now} {holder} {event}\n" for event in events)
    os.write(sys.stdout.fileno(), lines.encode())


def acquire(holder: str, client: KazooClient) -> None:
    try:
        client.start()
        client.randomize_hosts = True
        client.create(f"/sessions/{holder}", ephemeral=True)
        client.Lock(f"/locks/{holder}").acquire()
    except Exception:
        report(holder, "ended")
        raise
    client.add_listener(lambda state: report(holder, *EVENTS[state]))
    report(holder, "acquired")


def main() -> None:
    logging.basicConfig(level=logging.ERROR)
    clients: dict[str, KazooClient] = {}
    for line in sys.stdin:
        command, holder, *arguments = line.split()
        if command == "open":
            timeout_ms, servers = arguments
            client = KazooClient(servers, int(timeout_ms) / 1000, randomize_hosts=False)
            clients[holder] = client
            threading.Thread(target=acquire, args=(holder, client), daemon=True).start()
        elif command == "touch":
            clients[holder].exists_async("/")
        else:
            raise ValueError(line)


if __name__ == "__main__":
    main()
