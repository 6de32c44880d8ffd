"""A Cargo registry on a free loopback port, which it prints.

It appends each upload attempt to ./uploads. The file ./fail-<crate> holds the HTTP status with which
the next upload of that crate fails.
"""

import hashlib
import json
import struct
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

files = {}


class Registry(BaseHTTPRequestHandler):
    def respond(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        body = files.get(self.path)
        self.respond(200 if body else 404, body or b"")

    def do_PUT(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        (length,) = struct.unpack_from("<I", body)
        crate, archive = json.loads(body[4 : 4 + length]), body[8 + length :]
        name, version = crate["name"], crate["vers"]
        failure = Path(f"fail-{name}")
        status = int(failure.read_text()) if failure.exists() else 200
        failure.unlink(missing_ok=True)
        with open("uploads", "a") as uploads:
            print(name, status, file=uploads)
        if status != 200:
            detail = f"Please try again after {formatdate(usegmt=True)} or write to us"
            self.respond(status, json.dumps({"errors": [{"detail": detail}]}).encode())
            return
        entry = {
            "name": name,
            "vers": version,
            "deps": [{**it, "req": it["version_req"]} for it in crate["deps"]],
            "cksum": hashlib.sha256(archive).hexdigest(),
            "features": {},
        }
        files[f"/index/{name[:2]}/{name[2:4]}/{name}"] = json.dumps(entry).encode()
        files[f"/crates/{name}/{version}/download"] = archive
        self.respond(200, b"{}")

    def log_message(self, *_):
        pass


server = HTTPServer(("127.0.0.1", 0), Registry)
url = f"http://127.0.0.1:{server.server_port}"
files["/index/config.json"] = json.dumps({"dl": f"{url}/crates", "api": url}).encode()
print(server.server_port, flush=True)
server.serve_forever()
