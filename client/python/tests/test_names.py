"""The shared vectors for the names that middleware is given."""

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
