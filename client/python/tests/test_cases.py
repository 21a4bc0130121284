"""The table of cases that the Node package runs too."""

import json
from typing import Any

import pytest
from harness import CLIENT, Server

import stint
from stint.wsgi import Request

TABLE = json.loads((CLIENT / "testdata" / "cases.json").read_text(encoding="utf-8"))


class Thrown(Exception):
    pass


@pytest.mark.parametrize("case", TABLE["cases"], ids=lambda case: case["name"])
async def test_case(case: dict[str, Any], empty: Server, limiter_class: Any) -> None:
    async with limiter_class(empty.url) as limiter:
        await run_steps(case["steps"], empty, limiter)


@pytest.mark.parametrize(("address", "key"), TABLE["addresses"])
def test_address(address: str, key: str) -> None:
    assert Request({"REMOTE_ADDR": address}).address == key


async def run_steps(steps: list[dict[str, Any]], server: Server, limiter: Any) -> None:
    for step in steps:
        if "send" in step:
            reply = server.send(*step["send"])
            for name, want in step.get("want", {}).items():
                assert reply[reply.index(name) + 1] == want, step
        elif "error" in step:
            with pytest.raises(Thrown if step["error"] == "Thrown" else getattr(stint, step["error"])):
                await call(step, server, limiter)
        else:
            result = await call(step, server, limiter)
            for name, want in step.get("want", {}).items():
                compare(result, name, want)


async def call(step: dict[str, Any], server: Server, limiter: Any) -> Any:
    limits = [tuple(limit) for limit in step.get("limits", [])]
    args = limits[0] if len(limits) == 1 else (limits,)
    match step["call"]:
        case "limit":
            return await limiter.limit(*args)
        case "wait":
            return await limiter.wait(*args, timeout=step["timeout_ms"] / 1000)
        case "throttle":
            return await limiter.throttle(step["key"], step["capacity"], step["rate"])
        case "usage":
            return (await limiter.usage(step["policy"], step["key"]))[0]
    assert step["call"] in ("reserve", "lease")
    async with limiter.reserve(*args) if step["call"] == "reserve" else limiter.lease(*args[:2]) as held:
        await run_steps(step.get("inside", []), server, limiter)
        if isinstance(step.get("settle"), dict):
            held.settle(**step["settle"])
        elif "settle" in step:
            held.settle(*step["settle"])
        if step.get("throw"):
            raise Thrown
    return held.result


def compare(result: Any, name: str, want: Any) -> None:
    if name == "headers":
        assert {field: result.headers.get(field.upper()) for field in want} == want
    elif name == "problem":
        assert {member: json.loads(result.body)[member] for member in want} == want
    elif name.endswith("_ms"):
        assert getattr(result, name.removesuffix("_ms")) == (None if want is None else want / 1000), name
    else:
        assert getattr(result, name) == want, name
