"""ZooKeeper servers for tests: on free ports, in a temporary folder, and gone afterwards.

A setting is a line of zoo.cfg ("tickTime=100") or a property ("-Djute.maxbuffer=4096"). Every call
returns when its consequences are over, elections included, except that `pause` waits for none.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from ._supervisor import Error, Supervisor

__all__ = ["Ensemble", "Error", "Server", "ensemble", "server"]


class _SessionFaults:
    """Faults for one session, on any member. With kazoo, its ID is `client.client_id[0]`."""

    _supervisor: Supervisor

    def expire_session(self, session_id: int) -> None:
        """Expires a session, and waits until its ephemeral znodes are deleted."""
        self._inject("expire", session_id)

    def disconnect(self, session_id: int) -> None:
        """Closes a session's connection. The client can reconnect."""
        self._inject("disconnect", session_id)

    def cut_off(self, session_id: int) -> None:
        """Closes a session's connection, and makes all members refuse it until `restore`."""
        self._inject("cut-off", session_id)

    def restore(self, session_id: int) -> None:
        """Lets a client reconnect after `cut_off`. Its session may have expired in the meantime."""
        self._inject("restore", session_id)

    def _inject(self, command: str, session_id: int) -> None:
        if not isinstance(session_id, int):
            raise Error(f"session_id must be an int, not {type(session_id).__name__}")
        self._supervisor.ask(command, session_id)


class Server(_SessionFaults):
    """A server alone, or a member of an ensemble. `hosts` is its connect string."""

    def __init__(self, supervisor: Supervisor, id: int, hosts: str) -> None:
        self._supervisor = supervisor
        self.id = id
        self.hosts = hosts
        self.port = int(hosts.rpartition(":")[2])

    def __repr__(self) -> str:
        return f"<server {self.id} at {self.hosts}>"

    def stop(self) -> None:
        """Ends it by SIGTERM. It keeps its port and its data."""
        self._supervisor.ask("stop", self.id)

    def kill(self) -> None:
        """Ends it by SIGKILL. It keeps its port and its data."""
        self._supervisor.ask("kill", self.id)

    def restart(self) -> None:
        """Starts it again, after stopping it if it runs."""
        self._supervisor.ask("restart", self.id)

    def pause(self) -> None:
        """Freezes the server with SIGSTOP. Its connections stay open."""
        self._supervisor.ask("pause", self.id)

    def resume(self) -> None:
        """Resumes a paused server."""
        self._supervisor.ask("resume", self.id)

    def disconnect_all(self) -> None:
        """Closes the connections of all sessions on this server. The clients can reconnect."""
        self._supervisor.ask("disconnect-all", self.id)

    def log(self) -> str:
        """What it has logged so far."""
        return Path(self._supervisor.ask("log", self.id)).read_text("utf-8", "replace")


class Ensemble(_SessionFaults):
    """Several `servers` that serve as one. `hosts` is the connect string of them all."""

    def __init__(self, supervisor: Supervisor, hosts: str) -> None:
        self._supervisor = supervisor
        self.hosts = hosts
        self.servers = tuple(
            Server(supervisor, id, address) for id, address in enumerate(hosts.split(","), 1)
        )

    def __repr__(self) -> str:
        return f"<ensemble at {self.hosts}>"

    def leader(self) -> Server:
        """The server that leads. Raises `Error` if there is no quorum."""
        return self.servers[int(self._supervisor.ask("leader")) - 1]

    def partition(self, *side: Server) -> None:
        """Cuts these servers off from the others, in place of an earlier partition."""
        for member in side:
            if member not in self.servers:
                raise Error(f"{member!r} is none of this ensemble's servers")
        self._supervisor.ask("partition", *(member.id for member in side))

    def heal(self) -> None:
        """Ends the partition."""
        self._supervisor.ask("heal")


@contextmanager
def server(*settings: str) -> Iterator[Server]:
    """A server for the time of a `with` block."""
    with ensemble(*settings, size=1) as alone:
        yield alone.servers[0]


@contextmanager
def ensemble(*settings: str, size: int = 3) -> Iterator[Ensemble]:
    """An ensemble for the time of a `with` block."""
    with closing(Supervisor(size, settings)) as supervisor:
        yield Ensemble(supervisor, supervisor.answer())
