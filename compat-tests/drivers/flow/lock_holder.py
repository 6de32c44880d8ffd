"""Holds /lock, and keeps writing until its connection is suspended.

The arguments are a connect string and the znodes to watch. The driver prints "holding", starts to
write when its standard input closes, and prints "suspended". It fails if it loses the lock.
"""

import queue
import sys
import time

from kazoo.client import KazooClient, KazooState  # type: ignore[import-untyped]

SESSION_SECONDS = 4
TIMEOUT_SECONDS = 60
WRITE_INTERVAL_SECONDS = 0.05


def main(address: str, watched: list[str]) -> None:
    client = KazooClient(address, timeout=SESSION_SECONDS)
    client.start(TIMEOUT_SECONDS)
    client.create("/lock", ephemeral=True)
    events: list[str] = []
    for path in watched:
        client.exists(path, watch=lambda event: events.append(event.type))
    states: queue.Queue[str] = queue.Queue()
    client.add_listener(states.put)
    print("holding", flush=True)
    sys.stdin.read()

    while states.empty():
        client.set_async("/lock", bytes(100_000))
        time.sleep(WRITE_INTERVAL_SECONDS)
    assert states.get() == KazooState.SUSPENDED
    assert ("CHANGED" in events) == bool(watched), events
    print("suspended", flush=True)
    assert states.get(timeout=TIMEOUT_SECONDS) == KazooState.CONNECTED
    assert client.exists("/lock")
    client.stop()


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
