#!/usr/bin/env python3
"""Records the data that a release stores: record.py OXKEEPER_BINARY OUTPUT.tar.gz

The archive has these entries, apart from those that the release cannot write:

  member-1 to member-3  The data directories of an ensemble. Member 3 was killed, the others stopped
  standalone            The data directory of a standalone server
  base.tar              A backup of the running ensemble, halfway through the writes
  incremental.tar       The rest of the writes
  full.tar              A backup of a member's data directory
  restored              The output of `restore --to`, on which no server has started
  export.txt            An export of /app
  written.json          The znodes that the release served, and the cluster ID
"""

import base64
import hashlib
import json
import re
import socket
import struct
import subprocess
import sys
import tarfile
import tempfile
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

CREDENTIALS = "alice:secret"
ALL, READ = 31, 1
OPEN_ACL = [(ALL, "world", "anyone")]
DIGEST = base64.b64encode(hashlib.sha1(CREDENTIALS.encode()).digest()).decode()
PRIVATE_ACL = [(ALL, "digest", f"alice:{DIGEST}"), (READ, "ip", "10.0.0.0/8")]
CREATE, DELETE, GET_DATA, SET_DATA, GET_ACL, SET_ACL, GET_CHILDREN, SYNC = 1, 2, 4, 5, 6, 7, 8, 9
MULTI, CREATE_CONTAINER, CREATE_TTL, AUTH = 14, 19, 21, 100
EPHEMERAL, SEQUENTIAL, CONTAINER, TTL = 1, 2, 4, 5
MAX_TTL_MS = 2**40 - 1
SESSION_TIMEOUT_MS = 3_600_000
STAT_FIELDS = (
    "czxid mzxid ctime mtime version cversion aversion ephemeralOwner dataLength numChildren pzxid"
).split()
SETTINGS = f"""tickTime=200
initLimit=100
syncLimit=50
maxSessionTimeout={SESSION_TIMEOUT_MS}
snapCount=20
preAllocSize=4
extendedTypesEnabled=true
admin.enableServer=false
4lw.commands.whitelist=*
clientPortAddress=127.0.0.1
"""


def encode_int(number):
    return struct.pack(">i", number)


def encode_buffer(value):
    if value is None:
        return encode_int(-1)
    value = value.encode() if isinstance(value, str) else value
    return encode_int(len(value)) + value


def encode_acl(acl):
    entries = (
        encode_int(perms) + encode_buffer(scheme) + encode_buffer(name)
        for perms, scheme, name in acl
    )
    return encode_int(len(acl)) + b"".join(entries)


def encode_create(path, data, acl=OPEN_ACL, flags=0):
    return encode_buffer(path) + encode_buffer(data) + encode_acl(acl) + encode_int(flags)


def encode_set_data(path, data):
    return encode_buffer(path) + encode_buffer(data) + encode_int(-1)


class Response:
    def __init__(self, body):
        self.rest = body

    def take(self, length):
        taken, self.rest = self.rest[:length], self.rest[length:]
        return taken

    def unpack(self, layout):
        return struct.unpack(layout, self.take(struct.calcsize(layout)))

    def read_int(self):
        return self.unpack(">i")[0]

    def read_buffer(self):
        length = self.read_int()
        return None if length < 0 else self.take(length)

    def read_string(self):
        return self.read_buffer().decode()


class Client:
    """A client that shares no code with any release. It leaves its session open."""

    def __init__(self, port):
        self.stream = socket.create_connection(("127.0.0.1", port), timeout=60).makefile("rwb")
        self.xid = 0
        self.exchange(struct.pack(">iqiq", 0, 0, SESSION_TIMEOUT_MS, 0) + encode_buffer(bytes(16)))
        self.exchange(
            struct.pack(">iii", -4, AUTH, 0) + encode_buffer("digest") + encode_buffer(CREDENTIALS)
        )

    def exchange(self, request):
        self.stream.write(encode_buffer(request))
        self.stream.flush()
        return Response(self.stream.read(Response(self.stream.read(4)).read_int()))

    def call(self, op, body):
        self.xid += 1
        response = self.exchange(struct.pack(">ii", self.xid, op) + body)
        _, _, error = response.unpack(">iqi")
        if error:
            raise RuntimeError(f"operation {op} failed with error {error}: {body!r}")
        return response

    def create(self, *arguments):
        self.call(CREATE, encode_create(*arguments))

    def read_tree(self, path="/app"):
        response = self.call(GET_DATA, encode_buffer(path) + b"\0")
        data = response.read_buffer()
        stat = dict(zip(STAT_FIELDS, response.unpack(">qqqqiiiqiiq"), strict=True))
        response = self.call(GET_ACL, encode_buffer(path))
        acl = [
            [response.read_int(), response.read_string(), response.read_string()]
            for _ in range(response.read_int())
        ]
        tree = {path: {"data": None if data is None else data.hex(), "acl": acl, "stat": stat}}
        response = self.call(GET_CHILDREN, encode_buffer(path) + b"\0")
        for _ in range(response.read_int()):
            tree.update(self.read_tree(f"{path}/{response.read_string()}"))
        return tree


def write_first_half(client):
    client.create("/app", "")
    client.create("/app/null", None)
    client.create("/app/binary", bytes(range(256)))
    client.create("/app/größe", "two lines\nwith a blank at the end \n")
    client.create("/app/private", "secret", PRIVATE_ACL)
    client.create("/app/counter", "0")
    client.create("/app/queue", "")
    for number in range(12):
        client.create("/app/queue/job-", str(number), OPEN_ACL, SEQUENTIAL)
    client.call(CREATE_CONTAINER, encode_create("/app/container", "", OPEN_ACL, CONTAINER))
    client.create("/app/container/child", "kept")
    client.call(
        CREATE_TTL, encode_create("/app/ttl", "", OPEN_ACL, TTL) + struct.pack(">q", MAX_TTL_MS)
    )
    client.create("/app/ephemeral", "owned", OPEN_ACL, EPHEMERAL)


def write_second_half(client):
    for number in range(1, 12):
        client.call(SET_DATA, encode_set_data("/app/counter", str(number)))
    for number in range(1, 11):
        client.call(DELETE, encode_buffer(f"/app/queue/job-{number:010}") + encode_int(-1))
    acl = [(READ, "world", "anyone"), PRIVATE_ACL[0]]
    client.call(SET_ACL, encode_buffer("/app/counter") + encode_acl(acl) + encode_int(-1))
    multi = struct.pack(">i?i", CREATE, False, -1) + encode_create("/app/multi", "created")
    multi += struct.pack(">i?i", SET_DATA, False, -1) + encode_set_data("/app/multi", "changed")
    client.call(MULTI, multi + struct.pack(">i?i", -1, True, -1))


def wait_for(what, find):
    deadline = time.monotonic() + 60
    while not (found := find()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.02)
    return found


def send_word(port, word):
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=10) as connection:
            connection.sendall(word.encode())
            return connection.makefile().read()
    except OSError:
        return ""


def find_free_ports(count):
    with ExitStack() as stack:
        return [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
            for _ in range(count)
        ]


class Recorder:
    """Runs a release in `home`, with relative paths so that its files name no local directory."""

    def __init__(self, binary, home, stack):
        self.binary, self.home, self.stack = binary, home, stack

    def run(self, *arguments):
        subprocess.run([self.binary, *arguments], cwd=self.home, check=True)

    def has_command(self, name):
        return subprocess.run([self.binary, name, "--help"], capture_output=True).returncode == 0

    def start(self, name, port, members=""):
        (self.home / f"{name}.cfg").write_text(
            f"{SETTINGS}dataDir=./{name}\nclientPort={port}\n{members}"
        )
        log = self.stack.enter_context((self.home / f"{name}.log").open("w"))
        server = subprocess.Popen(
            [self.binary, "serve", f"./{name}.cfg"], cwd=self.home, stdout=log, stderr=log
        )
        self.stack.callback(server.kill)
        return server

    def find_cluster_id(self, member, port):
        """Oxkeeper 0.1 reports its cluster ID only in a file."""
        file = self.home / f"member-{member}/version-2/oxkeeper.ensemble"
        text = send_word(port, "mntr") + (file.read_text() if file.exists() else "")
        found = re.search(
            r"^(?:zk_cluster_id\t|ensemble=)(?!0{16})([0-9a-f]{16})$", text, re.MULTILINE
        )
        return found and found[1]

    def record_standalone(self):
        (port,) = find_free_ports(1)
        server = self.start("standalone", port)
        wait_for("the server", lambda: "Mode: " in send_word(port, "srvr"))
        client = Client(port)
        write_first_half(client)
        write_second_half(client)
        tree = client.read_tree()
        server.terminate()
        server.wait()
        return {"standalone": tree}

    def record_ensemble(self):
        ports = find_free_ports(9)
        members = "".join(
            f"server.{n}=127.0.0.1:{ports[n + 2]}:{ports[n + 5]}\n" for n in (1, 2, 3)
        )
        servers = []
        for member, port in enumerate(ports[:3], 1):
            (self.home / f"member-{member}").mkdir()
            (self.home / f"member-{member}/myid").write_text(f"{member}\n")
            servers.append(self.start(f"member-{member}", port, members))
        wait_for("a quorum", lambda: all("Mode: " in send_word(port, "srvr") for port in ports[:3]))
        clients = [Client(port) for port in ports[:3]]
        address, has_backups = f"127.0.0.1:{ports[0]}", self.has_command("backup")
        write_first_half(clients[0])
        if has_backups:
            self.run("backup", address, "base.tar")
        write_second_half(clients[0])
        for client in clients:
            client.call(SYNC, encode_buffer("/"))
        cluster_id = None
        # Data format 1 has neither backups nor a cluster ID.
        if has_backups:
            for member, port in enumerate(ports[:3], 1):
                cluster_id = wait_for("the cluster ID", partial(self.find_cluster_id, member, port))
            self.run("backup", address, "incremental.tar", "--since", "base.tar")
        tree = clients[0].read_tree()
        servers[2].kill()
        for server in servers:
            server.terminate()
            server.wait()
        if has_backups:
            self.run("backup", "member-1", "full.tar")
            # Releases up to 0.8 keep the sessions by default, and take no value for the option.
            usage = subprocess.run([self.binary, "restore", "--help"], capture_output=True).stdout
            keep_sessions = ["--end-sessions=false"] if b"--end-sessions[=" in usage else []
            self.run("restore", "full.tar", "--to", "restored", *keep_sessions)
            self.run("export", "member-1", "/app", "--to", "export.txt")
        return {"ensemble": tree, "cluster_id": cluster_id}


def remove_owner(entry):
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = ""
    entry.mtime = int(entry.mtime)
    return entry


def main(binary, output):
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        recorder = Recorder(Path(binary).resolve(), Path(home), stack)
        written = recorder.record_standalone() | recorder.record_ensemble()
        (recorder.home / "written.json").write_text(json.dumps(written, indent=1, sort_keys=True))
        with tarfile.open(output, "x:gz") as archive:
            for path in sorted(recorder.home.iterdir()):
                if path.suffix not in (".cfg", ".log"):
                    archive.add(path, path.name, filter=remove_owner)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
