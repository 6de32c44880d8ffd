"""Writes through kazoo. See tests/ensembles/membership/writers.rs for the protocol."""

import contextlib
import itertools
import logging
import sys
import time

from kazoo.client import KazooClient  # type: ignore[import-untyped]
from kazoo.exceptions import ConnectionLoss  # type: ignore[import-untyped]

SESSION_TIMEOUT_S = 40
PAUSE_S = 0.02

logging.basicConfig(level=logging.CRITICAL)
client = KazooClient(sys.argv[1], timeout=SESSION_TIMEOUT_S)
client.start(SESSION_TIMEOUT_S)
client.create("/kazoo/session", ephemeral=True, makepath=True)
for number in itertools.count():
    with contextlib.suppress(ConnectionLoss):
        client.create(f"/kazoo/{number}")
        print(number, flush=True)
    time.sleep(PAUSE_S)
