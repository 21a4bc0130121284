"""The shared vectors for the names that middleware is given."""

import contextlib
import json

import pytest
from harness import CLIENT

import stint
import stint.django
import stint.fastapi
import stint.flask
from stint import asgi, wsgi

VECTORS = json.loads((CLIENT / "testdata" / "names.json").read_text(encoding="utf-8"))

MAKERS = {
    "asgi": lambda policy: asgi.RateLimitMiddleware(None, stint.AsyncLimiter("unused"), policy, fail="open"),
    "wsgi": lambda policy: wsgi.RateLimitMiddleware(None, stint.Limiter("unused"), policy, fail="open"),
    "flask": lambda policy: stint.flask.RateLimit(limiter=stint.Limiter("unused"), policy=policy, fail="open"),
    "flask route": lambda policy: stint.flask.RateLimit(limiter=stint.Limiter("unused"))(policy, fail="open"),
    "fastapi route": lambda policy: stint.fastapi.RateLimit(limiter=stint.AsyncLimiter("unused"))(policy, fail="open"),
    "django route": lambda policy: stint.django.limit(policy, fail="open"),
}


@pytest.mark.parametrize("maker", MAKERS)
def test_text_that_cannot_be_a_policy_is_rejected(maker: str) -> None:
    for policy in VECTORS["policies"]:
        MAKERS[maker](policy)
    for text, spelling in VECTORS["not_policies"]:
        with pytest.raises(ValueError, match=f'"{spelling}"' if spelling else "want the name of a policy"):
            MAKERS[maker](text)


@pytest.mark.parametrize(("name", "is_credential"), VECTORS["credentials"])
def test_header_rejects_a_credential(name: str, is_credential: bool) -> None:
    message = rf'secret_header\("{name}"\).*plain_header\("{name}"\)'
    with pytest.raises(ValueError, match=message) if is_credential else contextlib.nullcontext():
        stint.header(name)
    assert stint.plain_header(name)(make_request(name, "value")) == "value"


@pytest.mark.parametrize(("name", "lists_hops"), VECTORS["hops"])
def test_all_helpers_reject_a_list_of_hops(name: str, lists_hops: bool) -> None:
    for helper in stint.header, stint.plain_header, stint.secret_header:
        with pytest.raises(ValueError, match="by the client's address") if lists_hops else contextlib.nullcontext():
            helper(name)


@pytest.mark.parametrize(("name", "value", "key"), VECTORS["secret_keys"])
def test_a_secret_has_the_key_of_a_rule(name: str, value: str, key: str) -> None:
    assert (stint.secret_header(name)(make_request(name, value)), stint.secret_key(name, value)) == (key, key)


def test_a_missing_or_blank_secret_is_no_key() -> None:
    read_key = stint.secret_header("X-Api-Key")
    assert [read_key(make_request("X-Other", "k")), read_key(make_request("X-Api-Key", " \t"))] == [None, None]
    assert stint.secret_key("X-Api-Key", " ") == ""


def make_request(name: str, value: str) -> asgi.Request:
    return asgi.Request({"path": "/", "headers": [(name.lower().encode(), value.encode())]})
