"""Run by the suite `test_servers`, with the package installed."""

import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from queue import Queue
from threading import Event

import pytest
from kazoo.client import KazooClient  # type: ignore[import-untyped]

import oxkeeper
from oxkeeper import Ensemble, Server

pytestmark = pytest.mark.zookeeper("tickTime=300", "maxClientCnxns=7")


def ask(server: Server, word: str) -> str:
    with socket.create_connection(("127.0.0.1", server.port)) as connection:
        connection.sendall(word.encode())
        with connection.makefile() as answer:
            return answer.read()


@pytest.mark.zookeeper("tickTime=123")
def test_marks_add_up_and_the_closest_counts(zookeeper: Server) -> None:
    assert {"tickTime=123", "maxClientCnxns=7"} <= set(ask(zookeeper, "conf").split())


def test_only_a_stopped_server_says_goodbye(zookeeper: Server) -> None:
    zookeeper.kill()
    with pytest.raises(ConnectionRefusedError):
        ask(zookeeper, "ruok")
    assert "SIGTERM" not in zookeeper.log()
    zookeeper.restart()
    zookeeper.stop()
    assert "SIGTERM" in zookeeper.log()


def test_a_partition_lasts_until_it_is_healed(zookeeper_ensemble: Ensemble) -> None:
    zookeeper_ensemble.partition(zookeeper_ensemble.leader())
    zookeeper_ensemble.leader().kill()
    with pytest.raises(oxkeeper.Error, match="no leader"):
        zookeeper_ensemble.leader()
    zookeeper_ensemble.heal()
    assert "Mode: leader" in ask(zookeeper_ensemble.leader(), "srvr")


def test_a_stranger_is_on_no_side(zookeeper: Server, zookeeper_ensemble: Ensemble) -> None:
    with pytest.raises(oxkeeper.Error, match="not a member"):
        zookeeper_ensemble.partition(zookeeper)


def test_a_server_ends_with_its_block() -> None:
    with oxkeeper.server() as server:
        assert ask(server, "ruok") == "imok"
    with pytest.raises(oxkeeper.Error, match="closed"):
        server.restart()


def test_a_bad_setting_is_named() -> None:
    with ExitStack() as stack, pytest.raises(oxkeeper.Error, match=r"tickTime.*soon"):
        stack.enter_context(oxkeeper.server("tickTime=soon"))


@pytest.mark.parametrize(("program", "said"), [("./absent", "OXKEEPER_BIN"), ("true", "no answer")])
def test_a_wrong_program_is_named(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, program: str, said: str
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("OXKEEPER_BIN", program)
    with ExitStack() as stack, pytest.raises(oxkeeper.Error, match=said):
        stack.enter_context(oxkeeper.server())


def test_unsupported_platform_is_named(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("OXKEEPER_BIN", str(tmp_path / "missing"))
    monkeypatch.setattr("platform.system", lambda: "Windows")
    with ExitStack() as stack, pytest.raises(oxkeeper.Error, match="unsupported platform Windows"):
        stack.enter_context(oxkeeper.server())


@contextmanager
def connect(hosts: str, **options: object) -> Iterator[tuple[KazooClient, Queue[str]]]:
    """Yields a connected client and its later state changes."""
    retry = {"max_tries": -1, "max_delay": 0.2}
    client = KazooClient(hosts, **{"timeout": 30, "connection_retry": retry, **options})
    states: Queue[str] = Queue()
    client.add_listener(states.put)
    client.start(timeout=60)
    try:
        expect(states, "CONNECTED")
        yield client, states
    finally:
        client.stop()
        client.close()


def expect(states: Queue[str], *expected: str) -> None:
    for state in expected:
        assert states.get(timeout=60) == state


def test_faults_reach_a_tls_client(tmp_path: Path) -> None:
    openssl = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout -"
    key_store = tmp_path / "server.pem"
    key_store.write_bytes(subprocess.check_output(openssl.split()))
    tls = [
        "client.portUnification=true",
        "ssl.clientAuth=none",
        f"ssl.keyStore.location={key_store}",
    ]
    with (
        oxkeeper.server(*tls) as server,
        connect(server.hosts, use_ssl=True, verify_certs=False) as (client, states),
    ):
        session = client.client_id[0]
        client.create("/lock", ephemeral=True)
        server.disconnect(session)
        expect(states, "SUSPENDED", "CONNECTED")
        server.disconnect_all()
        expect(states, "SUSPENDED", "CONNECTED")
        server.pause()
        read = client.exists_async("/lock")
        assert not read.wait(0.2)
        server.resume()
        assert read.get(timeout=60)
        server.expire_session(session)
        expect(states, "SUSPENDED", "LOST", "CONNECTED")
        assert not client.exists("/lock")
        with pytest.raises(oxkeeper.Error, match="must be an int, not tuple"):
            server.expire_session(client.client_id)


def test_cut_off_session_times_out(zookeeper_ensemble: Ensemble) -> None:
    hosts = zookeeper_ensemble.hosts
    with connect(hosts) as (rival, _), connect(hosts, timeout=6) as (owner, states):
        session, released = owner.client_id[0], Event()
        owner.create("/lock", ephemeral=True)
        rival.sync("/")
        assert rival.exists("/lock", watch=lambda _: released.set())
        zookeeper_ensemble.cut_off(session)
        expect(states, "SUSPENDED")
        assert released.wait(60)
        assert states.empty()
        zookeeper_ensemble.restore(session)
        expect(states, "LOST", "CONNECTED")
