"""Lets a page in Chromium call the app of each framework from another origin, beyond its limit.

The CORS layer comes first, so the browser's preflights must cost nothing, and the page must be able to read a denial.
"""

import hashlib
import http.server
import json
import os
import queue
import socketserver
from pathlib import Path

from lib.script import DEADLINE, STINT, Failure
from lib.servers import Server, serve_in_thread

from .install import Workspace
from .scene import Scene
from .web import start_server
from .web_app import FRAMEWORKS, App

# Each URL differs, so that the browser caches no preflight. The server's clock stands 2,633,400 s before the month's end.
PAGE = """<!doctype html><script type="module">
const seen = {};
await Promise.all(Object.entries(PORTS).map(async ([name, port]) => {
  seen[name] = [];
  for (let i = 0; i < 6; i++) {
    const call = fetch(`http://127.0.0.1:${port}/?call=${i}`, { headers: { "X-Api-Key": name } });
    seen[name].push(await call.then((response) => [response.status, response.headers.get("Retry-After")], String));
  }
}));
await fetch("/", { method: "POST", body: JSON.stringify(seen) });
</script>"""
WANT = 4 * [[200, None]] + 2 * [[429, "2633400"]]
FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--no-proxy-server", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--user-data-dir=profile"]


class Backend(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        self.request.sendall(b"200 hello\n")


def serve(scene: Scene, handler: type[socketserver.BaseRequestHandler]) -> int:
    return serve_in_thread(scene, http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)).server_port


def visit(scene: Scene, page: str) -> dict[str, object]:
    """Returns what the page posts."""
    posts: queue.Queue[bytes] = queue.Queue()

    class Site(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n" + page.encode())

        def do_POST(self) -> None:
            posts.put(self.rfile.read(int(self.headers["Content-Length"])))

    as_root = ["--no-sandbox"] if os.geteuid() == 0 else []
    command = [os.environ.get("CHROMIUM", "chromium"), *FLAGS, *as_root, f"http://127.0.0.1:{serve(scene, Site)}/"]
    browser = Server(scene, scene.directory, command).spawn()
    try:
        return dict(json.loads(posts.get(timeout=DEADLINE)))
    except queue.Empty:
        raise Failure(f"the page has not reported within {DEADLINE} s") from None
    finally:
        browser.stop()


def run_page(python: Path, stint: Path, scene: Scene) -> None:
    server, backend = start_server(scene, stint), serve(scene, Backend)
    server.call("POLICY", "SET", "api", "calendar-window", "4", "month")
    apps = [App(name, python, scene) for name in FRAMEWORKS]
    for app in apps:
        app.begin(server.port, ("127.0.0.1", backend), {"cors": "outside", "layers": [{"policy": "api", "secret": "X-Api-Key"}]})
    seen = visit(scene, PAGE.replace("PORTS", json.dumps({app.name: app.port for app in apps})))
    for app in apps:
        log = app.log.read()
        if seen[app.name] != WANT or log:
            raise Failure(f"from {app.name}, the page has the statuses and Retry-After {seen[app.name]}, want {WANT} and an empty log\n{log}")
    hashes = [hashlib.sha256(name.encode()).hexdigest() for name in FRAMEWORKS]
    if server.charges() != {f"api:header:X-Api-Key(sha256)={digits}": 4 for digits in hashes}:
        raise Failure(f"the server has charged {server.charges()}, want 4 for the hash of each framework's key, and nothing for preflights")


def check(workspace: Workspace, scene: Scene) -> None:
    run_page(workspace.bin / "python", STINT, scene)
