"""Has an ensemble until it is killed, and a fork that outlives it with all its pipes."""

import os
import sys

import oxkeeper

with oxkeeper.ensemble() as ensemble:
    ensemble.servers[0].pause()
    if os.fork():
        print("serving", flush=True)
    sys.stdin.read()
    os._exit(0)
