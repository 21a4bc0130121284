"""A client program that prints a line for each one that it reads."""

import contextlib
import os
import queue
import subprocess
import threading
from pathlib import Path
from typing import IO, Self

from lib.script import DEADLINE, Command, Failure
from lib.servers import PASSWORD, Server


class Dialog(Server):
    """The program finds the servers' password in $PASSWORD."""

    def __init__(self, cleanup: contextlib.ExitStack, directory: Path, command: Command) -> None:
        super().__init__(cleanup, directory, command, env=os.environ | {"PASSWORD": PASSWORD}, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def spawn(self) -> Self:
        def read_lines(output: IO[str], lines: queue.Queue[str]) -> None:
            with output:
                for line in output:
                    lines.put(line)
            lines.put("")

        super().spawn()
        self.lines: queue.Queue[str] = queue.Queue()
        threading.Thread(target=read_lines, args=(self.process.stdout, self.lines), daemon=True).start()
        return self

    def ask(self, request: str) -> str:
        assert self.process.stdin
        os.write(self.process.stdin.fileno(), f"{request}\n".encode())  # a buffer would report a broken pipe again at exit
        return self.read()

    def read(self) -> str:
        try:
            line = self.lines.get(timeout=DEADLINE)
        except queue.Empty:
            raise Failure(f"a call blocks for {DEADLINE} s") from None
        if not line:
            raise BrokenPipeError("the program has ended")
        return line

    def close_input(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()
