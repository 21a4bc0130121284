"""Caddy's peak memory during a large upload without a length, which it must reject or stream, but never buffer."""

import contextlib
import pathlib
import re
import subprocess

from lib.script import Failure

from .backends import DEADLINE, FILES, start_api, start_stint
from .recipes import start_gateway_server
from .uploads import (
    BODY_LIMIT_REJECTIONS,
    ENABLE_HTTP2,
    HTTP1,
    HTTP2,
    RULES,
    UNSIZED,
    commented_lines,
    curl_command,
    read_status,
)

MIB = 1 << 20
UPLOAD_BYTES = 64 * MIB
MAX_GROWTH = UPLOAD_BYTES // 2  # streaming takes a few MiB, and buffering several times the upload


def read_peak_memory(server):
    """Returns the most bytes that the process has had resident."""
    status = pathlib.Path(f"/proc/{server.process.pid}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+) kB", status)[1]) * 1024


def test(stack, folder, report):
    api = start_api(stack)
    (folder / "rules.yaml").write_text(RULES)
    _, ports = start_stint(stack, folder, folder / "rules.yaml", FILES / "envoy-limits.yaml")
    ports["8000"] = api.server_port
    with (folder / "upload").open("wb") as upload:
        upload.truncate(UPLOAD_BYTES)

    def check_upload(changes, protocol, method, path, statuses):
        api.bodies.clear()
        with contextlib.ExitStack() as inner, (folder / "upload").open("rb") as upload:
            # A peak never falls, so each upload gets a new process.
            caddy = start_gateway_server(inner, "Caddy", changes + ENABLE_HTTP2["Caddy"], ports, folder)
            before = read_peak_memory(caddy)
            command = curl_command(protocol, method, {"X-Customer": "acme"}, UNSIZED, f"http://127.0.0.1:{caddy.ports[0]}{path}")
            curl = subprocess.run(command, stdin=upload, capture_output=True, text=True, timeout=DEADLINE, check=False)
            after = read_peak_memory(caddy)
        figures = f"from {before // MIB} to {after // MIB} MiB"
        if after - before > MAX_GROWTH:
            raise Failure(f"an upload of {UPLOAD_BYTES // MIB} MiB raises Caddy's peak memory {figures}")
        status = read_status(curl, protocol)
        wanted = [(method, path, UPLOAD_BYTES)] if status == "200" else []
        if status not in statuses or api.bodies != wanted:
            raise Failure(f"status {status}, want one of {statuses}, and the API got {api.bodies}")
        return figures

    for protocol in HTTP1, HTTP2:
        report(f"Caddy rejects an unsized upload in bounded memory with {protocol}",
               check_upload, [], protocol, "POST", "/charged", ("411", "reset"))
        report(f"Caddy streams an upload that no rule charges in bounded memory with {protocol}",
               check_upload, [], protocol, "POST", "/free", ("200",))
        report(f"Caddy with its commented lines rejects the body of a GET in bounded memory with {protocol}",
               check_upload, [commented_lines("Caddy")], protocol, "GET", "/charged", BODY_LIMIT_REJECTIONS)
