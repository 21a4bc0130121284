"""Serves the app.py of docs/guides/logins.md to an office and to an attacker, each at one address. .ci/guide runs it in the reader's directory."""

import runpy
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

DEADLINE = 30  # seconds for any one wait; only a failure takes it
PENDING = FAILURES = 50  # the guide's limits for one address

guide = runpy.run_path("app.py")["app"].view_functions["login"].__globals__


def expect(what, got, want):
    if got != want:
        raise SystemExit(f"{what}: got {got!r}, want {want!r}")


def log_in(address, name, password):
    return guide["app"].test_client().post("/login", data={"name": name, "password": password}, environ_base={"REMOTE_ADDR": address})


def log_in_together(address, attempts, password, account=None):
    """No password is verified until every attempt is either in flight or denied. Returns how many got each status.

    Without an account, each attempt has its own.
    """
    together = threading.Barrier(attempts, timeout=DEADLINE)

    def verify(_name, password):
        together.wait()
        return password == "secret"

    def attempt(number):
        response = log_in(address, account or f"{address} user {number}", password)
        if response.status_code not in (200, 401):
            together.wait()
            expect("a denial has Retry-After", response.headers.get("Retry-After", "").isdigit(), True)
        return response.status_code

    guide["password_is_right"] = verify
    with ThreadPoolExecutor(attempts) as pool:
        statuses = Counter(pool.map(attempt, range(attempts)))
    guide["password_is_right"] = lambda _name, password: password == "secret"
    return statuses


def check_office():
    office = "203.0.113.1"
    expect("13 correct logins at once", log_in_together(office, 13, "secret"), {200: 13})
    expect("ten times as many", log_in_together(office, 130, "secret"), {200: PENDING, 429: 130 - PENDING})
    expect("the next login", log_in(office, "late", "secret").status_code, 200)
    expect("the office's failures", guide["limiter"].peek("login-address", office, 0).remaining, FAILURES)


def check_shared_account():
    address = "203.0.113.4"
    expect("12 correct logins of one account at once", log_in_together(address, 12, "secret", "shared"), {200: 5, 429: 7})
    expect("its next login", log_in(address, "shared", "secret").status_code, 200)


def check_attacker():
    attacker = "203.0.113.2"
    expect("guesses at once", log_in_together(attacker, 130, "guess"), {401: PENDING, 429: 130 - PENDING})
    expect("the guess over the limit", log_in(attacker, "one more", "guess").status_code, 401)
    banned = log_in(attacker, "own account", "secret")
    expect("a login from the banned address", (banned.status_code, banned.headers["Retry-After"]), (429, "3600"))


def check_block():
    """A block without an end has no Retry-After."""
    guide["limiter"].block("login-address", "203.0.113.0/24")
    expect("a login from a blocked network", log_in("203.0.113.3", "anybody", "secret").status_code, 429)


check_office()
check_shared_account()
check_attacker()
check_block()
