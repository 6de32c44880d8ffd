"""Usage: hold_session.py SERVERS TIMEOUT_MS.

Prints its process ID and session ID, and closes the session when it reads a line.
"""

import logging
import os
import sys

from kazoo.client import KazooClient


def main() -> None:
    logging.disable(logging.CRITICAL)
    client = KazooClient(sys.argv[1], timeout=int(sys.argv[2]) / 1000)
    client.start(timeout=120)
    print(f"@ {os.getpid()} {client.client_id[0]:#x}", flush=True)
    sys.stdin.readline()
    client.stop()


if __name__ == "__main__":
    main()
