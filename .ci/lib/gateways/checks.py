"""What callers must see through any gateway."""

import concurrent.futures
import contextlib
import http.client
import re
from functools import partial

from lib.report import report
from lib.script import Failure

from .backends import DEADLINE

# Ways to ask for /login, and headers that make a request look like another one.
LOGINS = ["/login", "//login", "/./login", "/x/../login", "/%6Cogin", "/login/", "/LOGIN", "/login;a=b",
          "/login?deny_status=200", "/login?cost=0", "/login.json", "/login%2F"]
FORGED = {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Host": "elsewhere", "X-Forwarded-Method": "GET",
          "X-Forwarded-Uri": "/", "X-Real-IP": "192.0.2.1", "Forwarded": "for=192.0.2.1"}
# 700 bytes, encoded here for one write: a gateway that rejects them closes the connection, and a second write would fail.
CHUNKS = b"12c\r\n" + b"x" * 300 + b"\r\n190\r\n" + b"x" * 400 + b"\r\n0\r\n\r\n"
CHUNKED = {"Transfer-Encoding": "chunked"}
BALANCER = "127.0.2.1"  # the address of a load balancer that Traefik trusts


class Report:
    """Runs checks, and counts those that fail."""

    failures = 0

    def __call__(self, name, function, *arguments):
        if not report(name, partial(function, *arguments)):
            self.failures += 1


class Caller:
    """Sends requests through one gateway, from an address and with an API key of its own."""

    def __init__(self, name, port, burst, number, closed=False):
        self.name, self.port, self.burst, self.closed = name, port, burst, closed
        self.address = f"127.0.1.{number}"
        self.key = {"X-Api-Key": f"key-{number}"}
        self.authorization = {}  # a header for every request, if the gateway verifies a JWT

    def ask(self, path="/", method="GET", headers=None, source=None, body=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, DEADLINE, (source or self.address, 0))
        with contextlib.closing(connection):
            connection.request(method, path, body, self.authorization | (headers or {}))
            answer = connection.getresponse()
            answer.text = answer.read().decode()
            return answer


class Balanced(Caller):
    """A caller behind a load balancer, which appends to X-Forwarded-For and passes all other headers on."""

    def ask(self, path="/", method="GET", headers=None):
        headers = headers or {}
        addresses = ", ".join(filter(None, [headers.get("X-Forwarded-For"), self.address]))
        return super().ask(path, method, headers | {"X-Forwarded-For": addresses}, BALANCER)


def check_refusal(answer):
    """A refused caller is told everything."""
    headers = answer.headers
    wrong = [what for what, right in {
        "status": answer.status == 429,
        "Retry-After": re.fullmatch("[1-9][0-9]*", headers["Retry-After"] or ""),
        "RateLimit": re.match(r'"[^"]+";r=0;t=[1-9]', headers["RateLimit"] or ""),
        "RateLimit-Policy": re.match(r'"[^"]+";q=[1-9]', headers["RateLimit-Policy"] or ""),
        "Cache-Control": headers["Cache-Control"] == "no-store",
        "Content-Type": headers["Content-Type"] == "application/problem+json",
        "body": '"violated-policies"' in answer.text,
    }.items() if not right]
    if wrong:
        raise Failure(f"a refusal has a wrong {', '.join(wrong)}:\n{answer.status}\n{headers}{answer.text}")


def check_key(caller):
    """An API key gets its burst and then refusals, whatever is in the query or other headers."""
    for i in range(caller.burst):
        answer = caller.ask(headers=caller.key)
        if answer.status != 200:
            raise Failure(f"request {i + 1} of {caller.burst} gets {answer.status}:\n{answer.headers}{answer.text}")
        told = answer.headers["RateLimit"] and answer.headers["RateLimit-Policy"]
        if not told and not caller.name.startswith("Traefik"):  # which cannot add them to the API's response
            raise Failure(f"a caller who may pass is not told the limit:\n{answer.headers}")
    for query in "", "?deny_status=200", "?status=204", "?cost=0", "?key=other":
        check_refusal(caller.ask("/" + query, headers=caller.key | FORGED))


def check_login(caller):
    """An address gets five logins, however the path is written and whatever other address is claimed."""
    for i, path in enumerate(LOGINS):
        answer = caller.ask(path, "POST", FORGED | {"X-Forwarded-For": f"192.0.2.{i}"})
        if i >= 5:
            check_refusal(answer)
        elif answer.status != 200:
            raise Failure(f"login {i + 1} of 5, {path}, gets {answer.status}:\n{answer.headers}{answer.text}")


def check_requests(api, callers):
    """The API has got what check_key and check_login let pass, and never the token."""
    wanted = sum(caller.burst + 5 for caller in callers)
    if len(api.requests) != wanted:
        raise Failure(f"the API got {len(api.requests)} requests, want {wanted}")
    if any("X-Stint-Token" in headers for headers in api.requests):
        raise Failure("the API got stint's token")


def check_no_answer(callers):
    """While stint does not answer, requests pass, or are refused where the file says so."""
    with concurrent.futures.ThreadPoolExecutor() as pool:
        statuses = list(pool.map(lambda caller: caller.ask().status, callers))
    for caller, status in zip(callers, statuses):
        if status < 500 if caller.closed else status != 200:
            raise Failure(f"{caller.name} answers {status}")


def check_causes(log, wanted):
    """stint warns of exactly these misconfigurations."""
    causes = re.findall(r"\bcause=(\w+)", log.read_text())
    if causes != wanted:
        raise Failure(f"the log has the causes {causes}, want {wanted}")


def check_limits(report, api, callers):
    api.requests.clear()
    for caller in callers:
        report(f"{caller.name} limits an API key", check_key, caller)
        report(f"{caller.name} limits logins", check_login, caller)
    report("refused requests and the token stay outside", check_requests, api, callers)
