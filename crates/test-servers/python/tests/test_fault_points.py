"""Tries every fault point of kazoo's locks."""

import subprocess
from contextlib import contextmanager, suppress
from threading import Event

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss
from kazoo.retry import KazooRetry

import oxkeeper

LOST_CONNECTIONS = "--faults=lose-request,lose-response"


@contextmanager
def connect(hosts, **options):
    client = KazooClient(hosts, timeout=40, command_retry=KazooRetry(max_tries=20), **options)
    client.start(timeout=60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def failed_attempt(run):
    with connect(run.hosts) as holder, connect(run.hosts) as client:
        with holder.Lock("/lock"):
            run.start_faults(client.client_id[0], "/lock")
            with suppress(ConnectionLoss):
                assert not client.Lock("/lock").acquire(blocking=False)
            run.stop_faults()
        client.retry(client.exists, "/")
        assert holder.Lock("/lock").acquire(blocking=False), "deadlock"


def test_recipe_non_blocking_lock_deadlocks(try_every_fault):
    with pytest.raises(AssertionError) as failure:
        try_every_fault(failed_attempt, LOST_CONNECTIONS)
    failure.match(r"when request \d, `delete (/lock/\w+)`, was lost.\n.*deadlock\n.*session: \1\n")


def test_recipe_blocking_lock_survives_lost_connections(try_every_fault):
    def scenario(run):
        with connect(run.hosts) as other, connect(run.hosts) as client:
            other.create("/lock")
            run.start_faults(client.client_id[0])
            with client.Lock("/lock"):
                assert not other.Lock("/lock").acquire(blocking=False)
            assert other.Lock("/lock").acquire(blocking=False)

    try_every_fault(scenario, LOST_CONNECTIONS)


@pytest.mark.zookeeper("--run-timeout=1")
def test_blocked_scenario_times_out(try_every_fault):
    with pytest.raises(AssertionError, match="timed out after 1 s") as failure:
        try_every_fault(lambda run: Event().wait())
    assert "Event().wait()" in str(failure.value.__cause__)


def test_single_run_is_not_a_complete_search(try_every_fault, monkeypatch):
    monkeypatch.setenv("OXKEEPER_FAULT_POINT", "1:lose-request")
    with pytest.raises(oxkeeper.Error, match="passed, but no other was tried"):
        try_every_fault(failed_attempt)


def test_mistakes_are_named(try_every_fault, monkeypatch):
    with pytest.raises(AssertionError, match="line break"):
        try_every_fault(lambda run: run.start_faults(1, "/a\nkill 1"))
    with pytest.raises(oxkeeper.Error, match='unknown fault "drop"'):
        try_every_fault(failed_attempt, "--faults=drop")
    monkeypatch.setenv("OXKEEPER_FAULT_POINT", "3")
    with pytest.raises(oxkeeper.Error, match="OXKEEPER_FAULT_POINT: invalid"):
        try_every_fault(failed_attempt)


def test_faults_reach_a_client_with_tls_and_sasl(tmp_path):
    openssl = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout -"
    key_store, jaas = tmp_path / "server.pem", tmp_path / "jaas.conf"
    key_store.write_bytes(subprocess.check_output(openssl.split()))
    module = "org.apache.zookeeper.server.auth.DigestLoginModule"
    jaas.write_text(f'Server {{ {module} required user_app="secret"; }};')
    settings = [
        "client.portUnification=true",
        "ssl.clientAuth=none",
        f"ssl.keyStore.location={key_store}",
        "sessionRequireClientSASLAuth=true",
        "authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        f"-Djava.security.auth.login.config={jaas}",
    ]
    sasl = {"mechanism": "DIGEST-MD5", "username": "app", "password": "secret"}
    with (
        oxkeeper.ensemble(*settings) as servers,
        connect(servers.hosts, use_ssl=True, verify_certs=False, sasl_options=sasl) as client,
    ):
        session = client.client_id[0]
        for fault in ["lose-request", "lose-response", "expire"]:
            servers.fail_at(session, 1, fault)
            assert servers.fired(session) is None
            with pytest.raises(ConnectionLoss):
                client.create(f"/{fault}")
            assert servers.fired(session) == f"create /{fault}"
            client.retry(client.sync, "/")
            assert bool(client.exists(f"/{fault}")) == (fault == "lose-response")
            assert (client.client_id[0] != session) == (fault == "expire")
