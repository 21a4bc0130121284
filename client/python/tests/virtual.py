"""An event loop whose clock jumps to the next timer."""

import asyncio
import selectors
from typing import Any


class VirtualLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self.now = 0.0
        loop = self

        class Selector(selectors.SelectSelector):
            def select(self, timeout: float | None = None) -> Any:
                assert timeout is not None, "all tasks wait for each other"
                loop.now += timeout
                return []

        super().__init__(Selector())

    def time(self) -> float:
        return self.now
