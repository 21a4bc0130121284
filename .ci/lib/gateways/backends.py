"""What stands behind the gateways: stint, and the API that they protect."""

import http.server
from collections.abc import Callable

from lib.ports import free_port
from lib.script import ROOT, wait_until
from lib.servers import Stint, serve_in_thread

STINT = ROOT / "bin/stint-grpcnotrace"  # has the build tag of releases, which changes the gRPC server that Envoy calls
FILES = ROOT / "docs/gateways"
DEADLINE = 30  # seconds
CLOCK = "1893501000000000000"  # for --debug-clock: while it stands still, no limit refills


class API(http.server.BaseHTTPRequestHandler):
    """What the gateways protect."""

    def do_GET(self):
        self.server.requests.append(self.headers)
        try:
            length = self.read_body()
        except (ValueError, ConnectionResetError):  # the gateway has aborted a chunked body
            return
        self.server.bodies.append((self.command, self.path, length))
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
    api = serve_in_thread(stack, http.server.ThreadingHTTPServer(("127.0.0.1", 0), API))
    api.socket.listen(128)  # the default backlog of 5 would delay a burst by a second
    api.requests, api.bodies, api.response_headers = [], [], {}
    return api


def eventually(what: str, holds: Callable[[], object]) -> None:
    wait_until(f"this: {what}", holds, DEADLINE)


def prepare_stint(stack, folder, rules, envoy_rules, *options, name="stint"):
    """Returns a server with these limits, and its ports by their usual numbers."""
    ports = {usual: free_port() for usual in ("6390", "6380", "6381", "6382")}
    server = Stint(stack, folder, "--http-addr", f"127.0.0.1:{ports['6380']}", "--grpc-addr", f"127.0.0.1:{ports['6382']}",
                   "--admin-addr", f"127.0.0.1:{ports['6381']}", "--rules", rules, "--envoy-rules", envoy_rules, *options,
                   name=name, address=ports["6390"], binary=STINT)
    server.ports.append(ports["6381"])
    return server, ports


def start_stint(stack, folder, rules, envoy_rules, *options, durability=("--durability", "none")):
    server, ports = prepare_stint(stack, folder, rules, envoy_rules, *durability, *options)
    return server.start(), ports
