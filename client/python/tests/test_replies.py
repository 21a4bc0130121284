"""The error replies that all clients share."""

import json
from typing import Any, get_args

import pytest
from harness import CLIENT

import stint
from stint._connection.replies import ErrorKind, affects_some_keys, decode_error, error_kind

ALL = json.loads((CLIENT / "testdata" / "errors.json").read_text())["errors"]
CASES = [case for case in ALL if "python" in case.get("clients", ["python"])]
CLASSES = {
    "cluster_down": stint.Unavailable,
    "indeterminate": stint.Unavailable,
    "unavailable": stint.Unavailable,
    "out_of_memory": stint.OutOfMemory,
    "unauthorized": stint.AuthError,
    "needs_tls": stint.AuthError,
    "no_permission": stint.AuthError,
    "unknown_policy": stint.UnknownPolicy,
}


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_a_reply_has_its_kind(case: dict[str, Any]) -> None:
    pinned = case["starts"] + "".join(case.get("contains", []))
    for text in case["reply"], pinned:
        error = decode_error(text)
        assert error_kind(error) == case["kind"]
        assert type(error) is CLASSES.get(case["kind"], stint.InvalidRequest)
        assert affects_some_keys(error) == case.get("some_keys", False)


def test_every_kind_has_a_case() -> None:
    assert {case["kind"] for case in CASES} == set(get_args(ErrorKind))


def test_a_quoted_argument_does_not_choose_the_kind() -> None:
    assert error_kind(decode_error("ERR invalid limit 'this ID was used'")) == "invalid"
