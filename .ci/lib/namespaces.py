"""Network namespaces, which stand for hosts. They need root and iproute2."""

import contextlib
import os

from lib.script import ROOT, run


class Namespace:
    """A network namespace, which has no route to the machine's network."""

    def __init__(self, name: str, cleanup: contextlib.ExitStack) -> None:
        self.name = f"stint-{os.getpid()}-{name}"
        self.wrapper = "ip", "netns", "exec", self.name
        run(ROOT, "ip", "netns", "add", self.name)
        cleanup.callback(run, ROOT, "ip", "netns", "delete", self.name)
        self.run_ip("link set lo up")

    def run_ip(self, words: str) -> str:
        return run(ROOT, "ip", "-n", self.name, *words.split())

    def list_sockets(self, *filters: str) -> list[str]:
        return run(ROOT, *self.wrapper, "ss", "-Htn", *filters).splitlines()
