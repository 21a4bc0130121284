"""Follows docs/guides/api-limits.md in one language: first its commands with one server, then that server's crash, and then a leader's crash.
The page's tests must pass, and must fail once the limit is wrong.

Only this differs from what a reader does: the ports are free ones, the Python and Node packages are installed already, and the servers'
clock stands still. For the cluster, the program also gets more users, and an export that fails on demand and otherwise never ends.
"""

import contextlib
import os
import re
import shlex
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection
from itertools import pairwise
from typing import NamedTuple
from urllib.request import Request, urlopen

from lib.output import matches
from lib.ports import free_port
from lib.script import DEADLINE, ROOT, STINT, Failure, attempts, run, wait_until
from lib.servers import Server, Stint, elect, start_cluster

from .install import Workspace
from .pages import Block, read_blocks
from .scene import Scene, expect

PAGE = "docs/guides/api-limits.md"
STILL_CLOCK = "--debug-clock", "1893456000000000000"
USER_LIMIT, PRO_LIMIT, ORG_LIMIT, EXPORT_LIMIT = 100, 500, 1000, 5
REQUESTS_SHOWN = 120  # that the page sends for each user
COLLEAGUES = [f"colleague-{i}" for i in range(11)]  # each is its own API key; together they could exceed ORG_LIMIT
CALLERS = 16  # requests in flight


class Language(NamedTuple):
    fence: str
    account: str  # the code for a free user {0}, whose name is its API key, in the organisation {1}
    export: str  # the body of an export that fails if the request has a query, and otherwise never ends


LANGUAGES = {
    "Python": Language("python", '"{0}": ("{0}", "{1}", "free")', "abort(500) if request.args else time.sleep(3600)"),
    "Node": Language("js", '["{0}", {{ user: "{0}", org: "{1}", plan: "free" }}]', 'if (req.query.fail) throw new Error("failed"); await setTimeout(3_600_000);'),
    "Go": Language("go", '"{0}": {{"{0}", "{1}", "free"}}', 'if r.URL.RawQuery != "" { w.WriteHeader(500); return }; time.Sleep(time.Hour)'),
}


def replace_once(pattern: str, replacement: str, code: str) -> str:
    edited, count = re.subn(pattern, lambda _: replacement, code)
    expect(f"the number of places like {pattern} in the program", count, 1)
    return edited


def add_accounts(language: Language, code: str, orgs: dict[str, str]) -> str:
    """orgs has the organisation of each new user."""
    accounts = "".join(language.account.format(user, org) + ", " for user, org in orgs.items())
    return replace_once(r'(?=\[?"key-2")(?<!\[)', accounts, code)


def replace_export(code: str, export: str) -> str:
    return replace_once(r"\S.* the export\n", export + "\n", code)


def build_program(scene: Scene, commands: str) -> str:
    """Takes the commands that the page prints below a program, and returns the command that starts the program."""
    *setup, start = commands.replace("/path/to/stint", str(ROOT)).splitlines()
    if not start.startswith("go run"):
        return start
    (scene.directory / "go.mod").unlink(missing_ok=True)
    run(scene.directory, "sh", "-ec", "\n".join(setup))
    run(scene.directory, *shlex.split(start.replace("go run", "go build -ldflags=-s")))  # a signal would not end the child of go run
    return "./api"


def apply_policies(server: Stint) -> None:
    """Repeats stint apply policies.yaml, because a new cluster may have no leader yet."""
    for _ in attempts("the policies to be in force"):
        with contextlib.suppress(Failure):
            server.run_cli("apply", "policies.yaml")
            return


class Reader:
    """The page's files in one language, and the processes that run them."""

    def __init__(self, language: Language, scene: Scene) -> None:
        self.language, self.scene = language, scene
        self.ports = {documented: free_port() for documented in ("6380", "6381", "6390", "6391", "6392", "6393", "8000")}
        self.blocks = [block._replace(code=self.localize(block.code)) for block in read_blocks(PAGE)]
        self.program, *self.later_code = (block for block in self.blocks if block.language == language.fence)
        for block in self.blocks:
            if block.file:
                (scene.directory / block.file).write_text(block.code)

    def localize(self, code: str) -> str:
        return re.sub(rf"\b({'|'.join(self.ports)})\b", lambda port: str(self.ports[port[1]]), code)

    def next_block(self, block: Block) -> Block:
        return self.blocks[self.blocks.index(block) + 1]

    def await_remaining(self, port: int, policy: str, key: str, want: int) -> None:
        """Python and Node release leases and send refunds after the response."""
        wait_until(f"{want} to remain of {policy}:{key}", lambda: self.scene.read_remaining(port, policy, key) == want)

    def start_server(self) -> Stint:
        name, *options = shlex.split(self.blocks[0].code)
        expect("the page's first command", name, "stint")
        return Stint(self.scene, self.scene.directory, *options, "--log-level", "warn", *STILL_CLOCK, address=self.ports["6390"]).start()

    def start_program(self, *variables: str) -> Server:
        return self.scene.serve(self.ports["8000"], "env", *variables, *shlex.split(build_program(self.scene, self.next_block(self.program).code)))

    def run_shell(self, commands: str) -> subprocess.CompletedProcess[str]:
        env = os.environ | {"PATH": f"{STINT.parent}:{os.environ['PATH']}", "STINT_ADDR": f"127.0.0.1:{self.ports['6390']}"}
        return subprocess.run(["sh", "-ec", commands], cwd=self.scene.directory, env=env, stdout=subprocess.PIPE, stderr=self.scene.log,
                              text=True, timeout=DEADLINE, check=False)

    def compare_output(self, command: Block) -> None:
        done = self.run_shell(command.code)
        shown = self.next_block(command).code
        if not matches(done.stdout, shown, ordered=True):
            raise Failure(f"{command.code}prints\n{done.stdout}but the page has\n{shown}")

    def send_request(self, key: str, method: str = "GET", path: str = "/") -> HTTPConnection:
        connection = HTTPConnection("127.0.0.1", self.ports["8000"], timeout=DEADLINE)
        connection.request(method, path, headers={"X-Api-Key": key})
        return connection

    def fetch_status(self, key: str, method: str = "GET", path: str = "/") -> int:
        with contextlib.closing(self.send_request(key, method, path)) as connection:
            return connection.getresponse().status

    def await_status(self, key: str, want: int) -> None:
        wait_until(f"{key} to get {want}", lambda: self.fetch_status(key) == want)


def follow_commands(reader: Reader) -> Server:
    """Returns the program, which is still running."""
    port = reader.ports["6390"]
    apply, *commands = (block for block, output in pairwise(reader.blocks) if (block.language, output.language) == ("sh", "text"))
    reader.compare_output(apply)
    program = reader.start_program()
    expect("the status for a wrong API key", reader.fetch_status("wrong"), 401)
    reader.await_remaining(port, "org", "acme", ORG_LIMIT)
    for command in commands:
        reader.compare_output(command)
    reader.await_remaining(port, "exports", "acme", EXPORT_LIMIT)
    left = PRO_LIMIT - (EXPORT_LIMIT + 1) - REQUESTS_SHOWN
    expect("bob's further statuses", Counter(reader.fetch_status("key-2") for _ in range(left + 1)), {200: left, 429: 1})
    visit = Request(f"http://127.0.0.1:{reader.ports['6381']}/", headers={"Accept": "text/html"})
    with urlopen(visit, timeout=DEADLINE) as admin_ui:
        expect("the type of the admin UI's page", admin_ui.headers.get_content_type(), "text/html")
    return program


def run_tests(reader: Reader) -> None:
    tests = reader.later_code[-1]
    command = reader.next_block(tests).code.splitlines()[-1]
    policies = reader.scene.directory / "policies.yaml"
    original = policies.read_text()
    for limit in USER_LIMIT + 1, USER_LIMIT:
        policies.write_text(replace_once(f"limit: {USER_LIMIT},", f"limit: {limit},", original))
        done = reader.run_shell(command)
        if (done.returncode == 0) != (limit == USER_LIMIT):
            raise Failure(f"with a limit of {limit}, {command} exits with {done.returncode}:\n{done.stdout}")


def edit_limit(reader: Reader, server: Stint) -> None:
    """alice has sent one request since she was unblocked."""
    policies = reader.scene.directory / "policies.yaml"
    original = policies.read_text()
    policies.write_text(replace_once(f"limit: {USER_LIMIT},", "limit: 3,", original))
    server.run_cli("apply", "policies.yaml")
    expect("alice's statuses after an edit", [reader.fetch_status("key-1") for _ in range(3)], [200, 200, 429])
    policies.write_text(original)


def crash_server(reader: Reader, server: Stint) -> None:
    """alice and bob have spent their limits."""
    server.kill()
    statuses = [reader.fetch_status("key-1"), reader.fetch_status("key-2")]
    expect("the statuses in an outage", statuses, [200, 200])
    server.start()
    for key in "key-1", "key-2":
        reader.await_status(key, 429)


def start_nodes(reader: Reader) -> Stint:
    """Returns the leader, which is the first node in the program's list."""
    scene = reader.scene
    nodes = start_cluster([Stint(scene, scene.directory, "--log-level", "warn", *STILL_CLOCK, name=f"n{i}", address=reader.ports[f"639{i}"]) for i in (1, 2, 3)])
    apply_policies(nodes[0])
    elect(nodes[0], nodes)
    return nodes[0]


def start_cluster_program(reader: Reader) -> None:
    language, code = reader.language, reader.program.code
    variables = re.findall(r"`(LIMITER_URL=.*?)`", reader.localize((ROOT / PAGE).read_text()))
    if language.fence == "go":
        code = replace_once(rf"(?m)^.*localhost:{reader.ports['6390']}.*\n", reader.later_code[0].code, code)
    code = add_accounts(language, code, dict.fromkeys(COLLEAGUES, "acme"))
    code = replace_export(code, language.export)
    (reader.scene.directory / str(reader.program.file)).write_text(code)
    reader.start_program(*variables)


def crash_leader(reader: Reader) -> None:
    leader = start_nodes(reader)
    start_cluster_program(reader)
    survivor = reader.ports["6392"]
    expect("the status of a failed export", reader.fetch_status("key-2", "POST", "/export?fail=1"), 500)
    for policy, key, limit in ("user", "bob", USER_LIMIT), ("org", "acme", ORG_LIMIT), ("exports", "acme", EXPORT_LIMIT):
        reader.await_remaining(survivor, policy, key, limit)

    for _ in range(EXPORT_LIMIT):
        reader.scene.callback(reader.send_request("key-2", "POST", "/export").close)
    reader.await_remaining(survivor, "exports", "acme", 0)

    def send_as_alice(number: int) -> int:
        if number == USER_LIMIT // 2:
            leader.kill()
        return reader.fetch_status("key-1")

    with ThreadPoolExecutor(CALLERS) as pool:
        statuses = Counter(pool.map(send_as_alice, range(2 * USER_LIMIT)))
        expect("alice's statuses through the crash", statuses, {200: USER_LIMIT, 429: USER_LIMIT})
        expect("the status of one export too many", reader.fetch_status("key-2", "POST", "/export"), 429)
        keys = COLLEAGUES * USER_LIMIT
        left = ORG_LIMIT - USER_LIMIT - (EXPORT_LIMIT + 1)
        expect("her colleagues' statuses", Counter(pool.map(reader.fetch_status, keys)), {200: left, 429: len(keys) - left})


def check(name: str, workspace: Workspace, scene: Scene) -> None:
    (scene.directory / "venv").symlink_to(workspace.bin.parent)
    reader = Reader(LANGUAGES[name], scene)
    server = reader.start_server()
    program = follow_commands(reader)
    if name != "Go":
        run_tests(reader)
    edit_limit(reader, server)
    crash_server(reader, server)
    program.kill()
    crash_leader(reader)
