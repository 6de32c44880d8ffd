"""Writes through kazoo. See tests/clients/failover/driver.rs for the protocol."""

import logging
import select
import sys
import time

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionLoss

SESSION_TIMEOUT_S = 30
PAUSE_S = 0.005
WARM_UP_WRITES = 10


def time_write(client):
    """Returns the microseconds until a write succeeds, and then pauses."""
    started = time.monotonic()
    while True:
        try:
            client.set("/load", bytes(100))
            return int((time.monotonic() - started) * 1e6)
        except ConnectionLoss:
            pass
        finally:
            time.sleep(PAUSE_S)


def measure(servers):
    states = []
    client = KazooClient(servers, timeout=SESSION_TIMEOUT_S)
    client.add_listener(states.append)
    client.start(SESSION_TIMEOUT_S)
    for _ in range(WARM_UP_WRITES):
        time_write(client)
    print("ready", flush=True)
    longest, is_last = 0, False
    while not is_last:
        is_last = bool(select.select([sys.stdin], [], [], 0)[0])
        longest = max(longest, time_write(client))
    sys.stdin.readline()
    # kazoo reports a disconnect as SUSPENDED.
    suspensions = states.count(KazooState.SUSPENDED)
    client.stop()
    client.close()
    print(longest, suspensions, suspensions, "-", flush=True)


logging.basicConfig(level=logging.ERROR)
for line in sys.stdin:
    measure(line.strip())
