"""What the README's recipes leave to the reader. The model sends 98 tokens, and then stalls until the file `resume` exists."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from types import SimpleNamespace

MODEL = "model"
TEXT = "x" * 98
count_tokens = len


def is_stalled() -> bool:
    return not Path("resume").exists()


def generate() -> Iterator[str]:
    yield TEXT
    while is_stalled():
        time.sleep(0.02)
    yield ""


class Completion:
    async def __aenter__(self) -> None:
        pass

    async def __aexit__(self, *_: object) -> None:
        pass

    async def __aiter__(self) -> AsyncIterator[SimpleNamespace]:
        yield SimpleNamespace(usage=None, choices=[SimpleNamespace(delta=SimpleNamespace(content=TEXT))])
        while is_stalled():
            await asyncio.sleep(0.02)


async def create_completion(**_: object) -> Completion:
    return Completion()


def save_correction(key: str, _id: str, cost: int, charged: int, *_: object) -> None:
    with open("corrections", "a") as file:
        print(json.dumps([key, cost, charged]), file=file)


openai = SimpleNamespace(chat=SimpleNamespace(completions=SimpleNamespace(create=create_completion)))
corrections = SimpleNamespace(save=save_correction)
