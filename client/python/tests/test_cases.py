"""The table of cases that the Node package runs too."""

import json
from types import SimpleNamespace
from typing import Any

import pytest
from harness import CLIENT, Server

import stint
from stint._names import counter_name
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


@pytest.mark.parametrize(("policy", "counter"), TABLE["counters"])
def test_counter_name(policy: str, counter: str) -> None:
    assert counter_name(policy.encode(), b"k@x") == counter.encode()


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
        case "peek":
            return await limiter.peek(*args)
        case "grant":
            return SimpleNamespace(granted=await limiter.grant(*args, id=step["id"], **step.get("options", {})))
        case "override" | "block":
            duration = step["duration_ms"] / 1000 if "duration_ms" in step else None
            return await getattr(limiter, step["call"])(*args, duration=duration, note=step.get("note"))
        case "end_override" | "unblock":
            return await getattr(limiter, step["call"])(*args)
        case "overrides":
            layers = await limiter.overrides(*args)
            return SimpleNamespace(layers=[[o.limit, o.ends_in and o.ends_in * 1000, o.note] for o in layers])
        case "usage":
            return (await limiter.usage(step["policy"], step["key"]))[step.get("ago", 0)]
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
    elif name == "policies":
        assert [limit.policy for limit in result.limits] == want
    elif name == "problem":
        assert {member: json.loads(result.body)[member] for member in want} == want
    elif name.endswith("_ms"):
        assert getattr(result, name.removesuffix("_ms")) == (None if want is None else want / 1000), name
    else:
        assert getattr(result, name) == want, name
