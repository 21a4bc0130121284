"""The rules of settlement that all clients share."""

import json
from typing import Any

import pytest
from harness import CLIENT

from stint._calls.settlement import ReceiptLifetime, Settlement, State
from stint._connection.replies import decode_error, error_kind

TABLE = json.loads((CLIENT / "testdata" / "settlement.json").read_text())
RULES = [rule for rule in TABLE["rules"] if "only" not in rule]
LIFE = ReceiptLifetime(resend_until=59, earliest_end=60, latest_end=600, reserved_at=0)


def make_reply(name: str) -> Any:
    reply = TABLE["replies"][name]
    if isinstance(reply, list):
        return [field.encode() if isinstance(field, str) else field for field in reply]
    return decode_error(reply) if isinstance(reply, str) else reply


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule["name"])
def test_a_rule(rule: dict[str, Any]) -> None:
    fields = dict(rule["from"])
    state = State[fields.pop("state").upper()]
    settlement = Settlement(state, b"tokens@pro", b"acme", b"r", LIFE, estimate=500, **fields)
    now = 0
    for event in rule["events"]:
        now = event.get("sent", now)
        command = settlement.next_command(now)
        sent = " ".join(word.decode() if isinstance(word, bytes) else str(word) for word in command)
        assert sent == TABLE["commands"][event["send"]].format(cost=fields["cost"], ttl=f"{600 - now}s")

        now = event.get("answered", now)
        reply = make_reply(event["reply"])
        before = settlement.state.name.lower()
        step = settlement.apply_reply(command, reply, error_kind(reply) == "indeterminate", now)
        if event["then"] in TABLE["states"]:
            assert settlement.state.name.lower() == event["then"]
            assert step == {before: "retry", "absent": "done", "final": "done"}.get(event["then"], "next")
        else:
            assert step == event["then"]
    record = {"charged": settlement.charged, "maybe_applied": settlement.maybe_applied, "stake": settlement.stake}
    assert rule["record"] == (record if step != "done" and settlement.changes_bill else None)
