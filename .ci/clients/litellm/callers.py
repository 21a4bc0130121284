"""LiteLLM's hook for authentication. It gives each API key its limits, for which LiteLLM would otherwise need PostgreSQL."""

from fastapi import Request
from litellm.proxy._types import UserAPIKeyAuth

AMPLE = 1_000_000  # never reached, but LiteLLM runs the scripts of such a limit too


async def authenticate(request: Request, api_key: str) -> UserAPIKeyAuth:
    return UserAPIKeyAuth(
        api_key=api_key,
        rpm_limit=3 if api_key == "requests" else AMPLE,
        tpm_limit=3000 if api_key == "tokens" else AMPLE,
        max_parallel_requests=AMPLE,
    )
