"""Builds signed requests like the node's, for tests."""

import json
from datetime import UTC, datetime

import dunlin


def signed(body: object, **session: object) -> tuple[str, dict[str, str]]:
    """Returns a call's content and headers, with the fields that the app reads."""
    content = json.dumps({"session": "1", "uid": None, "attributes": {}, "body": body, **session})
    now = datetime.now(UTC)
    return content, {
        "content-type": "application/json",
        "webhook-id": "call_1",
        "webhook-timestamp": str(int(now.timestamp())),
        "webhook-signature": dunlin.HOOKS[0].sign("call_1", now, content),
    }
