"""Tests idle points and faults for the next session, on kazoo's recipes."""

import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Event, Thread

import pytest
from test_fault_points import LOST_CONNECTIONS, connect

import oxkeeper

COUNTER_PROGRAM = """
import sys
from kazoo.client import KazooClient
client = KazooClient(sys.argv[1], timeout=40, command_retry={"max_tries": 20})
client.start(timeout=60)
counter = client.Counter("/counter")
counter += 1
client.stop()
"""

on_one_and_three_servers = pytest.mark.parametrize("servers", ["--servers=1", "--servers=3"])


def wait_until(condition):
    while not condition():
        time.sleep(0.01)


def election(run):
    leaders, finished = set(), Event()

    def contend(client, name):
        def lead():
            leaders.add(name)
            finished.wait()

        thread = Thread(target=client.Election("/election", name).run, args=[lead], daemon=True)
        thread.start()
        return thread

    with connect(run.hosts) as second:
        second.create("/election")
        run.start_faults()
        with connect(run.hosts) as first:
            threads = [contend(first, "first")]
            wait_until(lambda: leaders)
            threads.append(contend(second, "second"))
            wait_until(lambda: len(second.get_children("/election")) == 2)
            run.idle_point()
            run.stop_faults()
            # After this, the first client knows about the fault.
            first.retry(first.exists, "/")
            owner = second.Election("/election").contenders()[0]
            wait_until(lambda: owner in leaders)
            active = sorted(leaders)
            finished.set()
            for thread in threads:
                thread.join()
    assert active == [owner], f"leaders: {active}"


def party(run):
    run.start_faults()
    with connect(run.hosts) as client:
        members = client.Party("/party", "worker")
        members.join()
        run.idle_point()
        run.stop_faults()
        assert len(members) == 1, "the member is gone"


def counter_subprocess(run):
    with connect(run.hosts) as observer:
        observer.create("/counter", b"0")
        run.start_faults(path_prefix="/counter")
        subprocess.run([sys.executable, "-c", COUNTER_PROGRAM, run.hosts], check=True)
        observer.sync("/counter")
        value = int(observer.get("/counter")[0])
        assert value == 1, f"counted {value} times"


def assert_only_failure(scenario, servers, event, error, point):
    with pytest.raises(AssertionError) as failure:
        oxkeeper.try_every_fault(scenario, servers)
    failure.match(rf"^1 of \d+ runs? failed\n.* when {event}.\n.*{error}.*\n.*\n.*={point}$")


@on_one_and_three_servers
def test_recipe_election_has_two_leaders(servers):
    event, error = "the session expired at idle point 1", "leaders: .'first', 'second'"
    assert_only_failure(election, servers, event, error, "idle-1:expire")


@on_one_and_three_servers
def test_recipe_party_loses_its_member(servers):
    event = "the session expired at idle point 1"
    assert_only_failure(party, servers, event, "the member is gone", "idle-1:expire")


@on_one_and_three_servers
def test_subprocess_increments_twice(servers):
    event = "the response to request 3, `setData /counter`, was lost"
    assert_only_failure(counter_subprocess, servers, event, "counted 2 times", "3:lose-response")


def test_recipe_party_survives_lost_connections(try_every_fault):
    try_every_fault(party, LOST_CONNECTIONS)


def test_idle_point_is_repeated_alone(try_every_fault, monkeypatch):
    monkeypatch.setenv("OXKEEPER_FAULT_POINT", "idle-1:expire")
    with pytest.raises(AssertionError, match=r"1 of 1 run failed\n.* expired at idle point 1"):
        try_every_fault(party)
    monkeypatch.setenv("OXKEEPER_FAULT_POINT", "idle-1:disconnect")
    with pytest.raises(oxkeeper.Error, match="idle-1:disconnect passed, but no other was tried"):
        try_every_fault(party)
    monkeypatch.setenv("OXKEEPER_FAULT_POINT", "idle-0:expire")
    with pytest.raises(oxkeeper.Error, match="invalid idle point"):
        try_every_fault(party)


def test_deadlock_in_a_thread_pool_is_released(try_every_fault):
    released = Event()

    def scenario(run):
        with connect(run.hosts) as holder, connect(run.hosts) as waiter:
            holder.Lock("/lock").acquire()
            with ThreadPoolExecutor() as pool:
                pool.submit(waiter.Lock("/lock").acquire)
            released.set()

    with pytest.raises(AssertionError, match="timed out after 5 s"):
        try_every_fault(scenario, "--run-timeout=5")
    assert released.is_set()
