"""Connects your app to dunlin: verifies calls, defines reply types, pushes and publishes. Copy it into any project."""

import json
import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any, TypedDict, cast
from urllib.request import Request, urlopen

from standardwebhooks import Webhook, WebhookVerificationError


class Call(TypedDict):
    """A client's call. Only `body` comes from the client; the node sets the rest."""

    route: str
    session: str
    uid: str | None
    attributes: dict[str, Any]
    body: Any


class Reply(TypedDict, total=False):
    """Tells the node what to do after a call. `body` is the response that the client receives."""

    uid: str
    claims: dict[str, Any]
    logout: bool
    set: dict[str, Any]
    leave: list[str]
    join: list[str]
    push: list[dict[str, Any]]
    body: Any
    kick: str


class Grant(TypedDict, total=False):
    """The reply that authorizes a channel subscription."""

    info: dict[str, Any]
    hidden: bool
    may_send: bool


def _setting(variable: str, file: str) -> str:
    """Reads an environment variable, or falls back to a UTF-8 or UTF-16 file in this directory."""
    if value := os.environ.get(variable):
        return value.strip()
    content = Path(__file__).with_name(file).read_bytes()
    return content.decode(json.detect_encoding(content)).strip()


# One secret per line; there are two during a rotation. Comments, quotes and `DUNLIN_SECRET=` are ignored.
_SECRETS = re.findall(r"(?m)^[^#\n]*whsec_([A-Za-z0-9+/]+)", _setting("DUNLIN_SECRET", "dunlin.secret"))
HOOKS = [Webhook(secret + "=" * (-len(secret) % 4)) for secret in _SECRETS]
if not HOOKS:
    raise RuntimeError("no secret in DUNLIN_SECRET or dunlin.secret; `dunlin secret` creates one")


def verify(content: bytes, headers: Iterable[tuple[str, str]]) -> Call | None:
    """Returns the request's call, or None if the signature is invalid."""
    by_name = dict(headers)
    for hook in HOOKS:
        try:
            return cast(Call, hook.verify(content, by_name))
        except (WebhookVerificationError, ValueError):
            continue
    return None


def command(name: str, **parameters: object) -> dict[str, Any]:
    """Calls any server API method that the key permits."""
    api = os.environ.get("DUNLIN_API", "http://127.0.0.1:7080")
    key = _setting("DUNLIN_KEY", "dunlin.key")
    headers = {"authorization": f"Bearer {key}", "content-type": "application/json"}
    request = Request(f"{api}/v1/{name}", json.dumps(parameters).encode(), headers)
    with urlopen(request, timeout=15) as response:
        return dict(json.load(response))


def push(event: str, body: object, **to: str) -> int:
    """Pushes an event to a `user`, `group` or `session`. Returns the number of recipients."""
    return int(command("push", event=event, body=body, **to)["queued"])


def publish(channel: str, event: str, body: object, **options: str) -> str:
    """Adds an item to a channel, optionally with `id` and `author`. Returns its position."""
    return str(command("publish", channel=channel, event=event, body=body, **options)["position"])


def pass_event(channel: str, event: str, body: object) -> None:
    """Sends an ephemeral event, which is not kept in the history."""
    command("pass", channel=channel, event=event, body=body)


def position(channel: str) -> str:
    """Returns the latest position. Call this before you read your data, and pass it to the client as `since`."""
    return str(command("position", channel=channel)["position"])


def leave(channel: str, user: str) -> int:
    """Removes a user from a channel and returns the number of subscriptions that ended."""
    return int(command("leave", channel=channel, user=user)["count"])


def erase(**items: str | bool) -> int:
    """Erases items from a `channel` by `id`, `position`, `user` or `all=True`, and returns the count.

    With `all_channels=True` in place of `channel`, it erases a `user`'s items everywhere.
    """
    return int(command("erase", **items)["count"])
