"""URLs, users and TLS."""

import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from harness import Server, reserved_port, serve

import stint

INLINE = "token-bucket:5:5/d"
USERS = """user default on >p,w ~* &* +@all
user edge on >s@cret ~token-bucket* +check
user app on >secret ~* +@limiter
"""


@pytest.mark.parametrize(
    ("urls", "names"),
    [
        ("redis://a", ["a:6390"]),
        ("a:1, b,", ["a:1", "b:6390"]),
        ("redis://a/3,redis://u:p,w@b:2/3,rediss://[::1]/3", ["a:6390", "b:2", "[::1]:6390"]),
        ("redis://:p@ss,word@a,redis://:p@ss,word@b,/s", ["a:6390", "b:6390", "/s"]),
        (["unix:///run/stint.sock?db=1", "unix:/s?db=1"], ["/run/stint.sock", "/s"]),
    ],
)
def test_spellings(urls: Any, names: list[str]) -> None:
    assert repr(stint.Limiter(urls)) == f"Limiter({names})"


@pytest.mark.parametrize(
    "url",
    [
        "",
        "http://u:secret@a",
        "redis://u:secret",
        "redis://u:secret/x@a",
        "redis://u:123?secret@a",
        "redis://u:123/x,secret@a",
        "unix://run/stint.sock",
        "redis://:secret@a,b",
        "rediss://a,b:6390",
        "redis://:secret@a/1,redis://:secret@b",
        "redis://:secret@a/x",
        "redis://a?password=secret",
        "redis://a?ssl_ca_certs=ca.crt",
        "rediss://:secret@a?ssl_ca_certs=/no/such/file",
        "rediss://:secret@a?ssl_cert_reqs=none",
        "rediss://:secret@a?ssl_check_hostname=false",
        f"rediss://:secret@a?ssl_keyfile={os.devnull}",
    ],
)
def test_a_wrong_url_is_an_error_without_its_password(url: str) -> None:
    with pytest.raises(ValueError) as caught:
        stint.Limiter(url)
    assert "secret" not in str(caught.value)


async def test_databases_are_apart(server: Server, limiter_class: Any) -> None:
    for db in ("", "/1"):
        async with limiter_class(server.url + db) as limiter:
            assert (await limiter.throttle("a", 5, "5/d")).remaining == 4


@pytest.fixture(scope="module")
def secured() -> Iterator[dict[str, str]]:
    """A server with users, on a Unix socket and with mutual TLS."""
    with tempfile.TemporaryDirectory() as name, reserved_port() as port:  # pytest's paths are too long for a socket
        directory = Path(name)
        cert, key, users = directory / "tls.crt", directory / "tls.key", directory / "users.acl"
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=stint"
        request += " -addext subjectAltName=IP:127.0.0.1,DNS:stint.test"
        subprocess.run([*request.split(), "-keyout", key, "-out", cert], check=True, capture_output=True)
        users.write_text(USERS)
        users.chmod(0o600)
        options = f"--aclfile={users}", f"--tls-cert={cert}", f"--tls-key={key}", f"--tls-ca={cert}"
        with serve(directory, [f"unix:{name}/sock", f"tls:127.0.0.1:{port}"], *options):
            yield {
                "socket": f"{name}/sock",
                "port": str(port),
                "directory": name,
                "ca": f"ssl_ca_certs={cert}",
                "cert": f"ssl_certfile={cert}&ssl_keyfile={key}",
            }


@pytest.mark.parametrize(
    "url", ["unix://:p,w@{socket}", "unix://edge:s%40cret@{socket}", "rediss://app:secret@127.0.0.1:{port}?{ca}&{cert}"]
)
async def test_logins(url: str, secured: dict[str, str], limiter_class: Any) -> None:
    async with limiter_class(url.format(**secured)) as limiter:
        assert await limiter.limit(INLINE, url)


@pytest.mark.parametrize(
    ("url", "why"),
    [
        ("unix://{socket}", "NOAUTH"),
        ("unix://app:wrong@{socket}", "WRONGPASS"),
        ("unix://edge:s%40cret@{socket}", "NOPERM"),
        ("rediss://app:secret@127.0.0.1:{port}?{cert}", "CERTIFICATE_VERIFY_FAILED"),
        ("rediss://app:secret@localhost:{port}?{ca}&{cert}", "mismatch"),
        ("rediss://app:secret@127.0.0.1:{port}?{ca}", "(?i)certificate.required"),
        ("redis://127.0.0.1:{port}", "speaks TLS"),
        ("redis://app:secret@127.0.0.1:{port}", "speaks TLS"),
    ],
)
async def test_refused_logins(url: str, why: str, secured: dict[str, str], limiter_class: Any) -> None:
    async with limiter_class(url.format(**secured)) as limiter:
        with pytest.raises(stint.AuthError, match=why):
            await limiter.throttle("a", 5, "5/d")


async def test_a_trailing_dot_is_only_for_the_resolver(
    secured: dict[str, str], names: dict[str, list[int]], limiter_class: Any
) -> None:
    names["stint.test."] = names["other.test."] = [int(secured["port"])]
    with reserved_port() as closed:
        url = "rediss://app:secret@{host}:{closed}?{ca}&{cert}"
        async with limiter_class(url.format(host="stint.test.", closed=closed, **secured)) as limiter:
            assert await limiter.peek(INLINE, "a")
        async with limiter_class(url.format(host="other.test.", closed=closed, **secured)) as limiter:
            with pytest.raises(stint.AuthError, match="mismatch"):
                await limiter.peek(INLINE, "a")


async def test_tls_passes_over_a_silent_address(
    secured: dict[str, str], silent: int, names: dict[str, list[int]], limiter_class: Any
) -> None:
    names["stint.test"] = [silent, int(secured["port"])]
    async with limiter_class("rediss://app:secret@stint.test?{ca}&{cert}".format(**secured), timeout=5) as limiter:
        assert await limiter.peek(INLINE, "a")


async def test_the_limiter_category_is_enough(secured: dict[str, str], limiter_class: Any) -> None:
    async with limiter_class("unix://app:secret@{socket}".format(**secured)) as limiter:
        async with limiter.reserve([("calendar-window:9:day", "a"), ("concurrency:1:1m", "a")]) as reservation:
            reservation.settle(0, 1)
        assert await limiter.throttle(limiter_class.__name__, 5, "5/d")


async def test_a_vanished_tls_file_is_named(server: Server, tmp_path: Path, limiter_class: Any) -> None:
    authority = tmp_path / "ca.crt"
    authority.touch()
    async with limiter_class(f"rediss://127.0.0.1:{server.port}?ssl_ca_certs={authority}", timeout=0.5) as limiter:
        authority.unlink()
        with pytest.raises(stint.Unavailable, match=r"ca\.crt"):
            await limiter.limit(INLINE, "a")


async def test_a_rotated_certificate_is_read_again(secured: dict[str, str], tmp_path: Path, limiter_class: Any) -> None:
    authority = tmp_path / "ca.crt"
    url = "rediss://app:secret@127.0.0.1:{port}?{cert}&ssl_ca_certs=".format(**secured) + str(authority)
    for valid in False, True, False:
        authority.write_text(Path(secured["directory"], "tls.crt").read_text() if valid else "no certificate")
        async with limiter_class(url) as limiter:
            with contextlib.nullcontext() if valid else pytest.raises(stint.AuthError):
                await limiter.peek(INLINE, "a")


RUNTIMES = {
    "without redis-py": """
import sys
sys.modules["redis"] = None
import stint
assert stint.Limiter(sys.argv[1]).peek(sys.argv[2], "a")
""",
    "gevent, patched after a call": """
import sys, warnings, stint
with stint.Limiter(sys.argv[1]) as limiter:
    assert limiter.peek(sys.argv[2], "a")
import gevent.monkey
warnings.simplefilter("ignore", gevent.monkey.MonkeyPatchWarning)
gevent.monkey.patch_all()
with stint.Limiter(sys.argv[1]) as limiter:
    calls = [gevent.spawn(limiter.peek, sys.argv[2], "a") for _ in range(500)]
    assert all(call.get() for call in calls)
""",
    "uvloop": """
import asyncio, sys, stint, uvloop
async def main():
    async with stint.AsyncLimiter(sys.argv[1]) as limiter:
        assert all(await asyncio.gather(*(limiter.peek(sys.argv[2], "a") for _ in range(500))))
uvloop.run(main())
""",
}


@pytest.mark.parametrize("runtime", RUNTIMES)
@pytest.mark.parametrize("url", ["unix://:p,w@{socket}", "rediss://app:secret@127.0.0.1:{port}?{ca}&{cert}"])
def test_runtimes(runtime: str, url: str, secured: dict[str, str]) -> None:
    command = [sys.executable, "-c", RUNTIMES[runtime], url.format(**secured), INLINE]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, "")
