"""Starts the servers of a run on loopback: stint, the API behind the gateways, and any other program."""

import http.server
import os
import pathlib
import socket
import subprocess
import threading
import time

from lib.ports import free_port
from lib.script import Failure

ROOT = pathlib.Path(__file__).resolve().parents[3]
STINT = ROOT / "bin/stint-grpcnotrace"  # has the build tag of releases, which changes the gRPC server that Envoy calls
FILES = ROOT / "docs/gateways"
DEADLINE = 30  # seconds
CLOCK = "1893501000000000000"  # for --debug-clock: while it stands still, no limit refills


class API(http.server.BaseHTTPRequestHandler):
    """What the gateways protect."""

    def do_GET(self):
        self.server.requests.append(self.headers)
        self.server.bodies.append((self.command, self.path, self.read_body()))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        for name, value in self.server.response_headers.items():
            self.send_header(name, value)
        self.end_headers()

    do_HEAD = do_POST = do_DELETE = do_REPORT = do_GET

    def read_body(self):
        """Returns its length. Closing a connection with unread data would reset it, and the gateway could lose the response."""
        if self.headers["Transfer-Encoding"] != "chunked":
            return len(self.rfile.read(int(self.headers["Content-Length"] or 0)))
        length = 0
        while size := int(self.rfile.readline(), 16):
            length += len(self.rfile.read(size + 2)) - 2
        self.rfile.readline()
        return length

    def log_message(self, *_):
        pass


def start_api(stack):
    """Returns a server whose list "requests" has the headers of each request, and "bodies" its method, path and length.

    Each response has the headers of its dictionary "response_headers".
    """
    api = stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), API))
    api.socket.listen(128)  # the default backlog of 5 would delay a burst by a second
    api.requests, api.bodies, api.response_headers = [], [], {}
    threading.Thread(target=api.serve_forever).start()
    stack.callback(api.shutdown)
    return api


def eventually(what, holds):
    end = time.monotonic() + DEADLINE
    while not holds():
        if time.monotonic() > end:
            raise Failure(f"after {DEADLINE} s still not: {what}")
        time.sleep(0.05)


def start(stack, command, port, folder, environment=None):
    """Starts a server in folder and waits until it listens. It ends with the stack."""
    log = folder / "log"
    if environment is None:
        environment = os.environ | {"XDG_CONFIG_HOME": str(folder), "XDG_DATA_HOME": str(folder)}  # Caddy writes there
    with open(log, "w") as out:
        process = subprocess.Popen(command, cwd=folder, env=environment, stdout=out, stderr=out)
    stack.callback(process.wait)
    stack.callback(process.kill)
    end = time.monotonic() + DEADLINE
    while True:
        try:
            socket.create_connection(("127.0.0.1", port), 1).close()
            return process
        except OSError:
            if process.poll() is not None or time.monotonic() > end:
                raise Failure(f"{command[0]} does not start:\n{log.read_text()}")
            time.sleep(0.05)


def start_stint(stack, folder, rules, envoy_rules, *options, durability=("--durability", "none")):
    """Starts a server with these limits. Returns its process, and its ports by their usual numbers."""
    ports = {usual: free_port() for usual in ("6390", "6380", "6381", "6382")}
    command = [STINT, "--addr", f"127.0.0.1:{ports['6390']}", "--http-addr", f"127.0.0.1:{ports['6380']}",
               "--grpc-addr", f"127.0.0.1:{ports['6382']}", "--admin-addr", f"127.0.0.1:{ports['6381']}",
               "--rules", rules, "--envoy-rules", envoy_rules, *durability, *options]
    return start(stack, command, ports["6381"], folder), ports
