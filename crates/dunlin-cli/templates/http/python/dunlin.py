"""dunlin for a web application: verifies calls, describes replies, pushes and publishes. Copy it into any project."""

import json
import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any, TypedDict, cast
from urllib.request import Request, urlopen

from standardwebhooks import Webhook, WebhookVerificationError


class Call(TypedDict):
    """A call of a client. Only `body` is the client's own input."""

    route: str
    session: str
    uid: str | None
    attributes: dict[str, Any]
    body: Any


class Reply(TypedDict, total=False):
    """What the node does after a call. `body` is the answer to the client."""

    uid: str
    logout: bool
    set: dict[str, Any]
    leave: list[str]
    join: list[str]
    push: list[dict[str, Any]]
    body: Any
    kick: str


class Grant(TypedDict, total=False):
    """The reply that permits a subscription to a channel."""

    info: dict[str, Any]
    hidden: bool
    may_send: bool


def _setting(variable: str, file: str) -> str:
    """The value of a variable, or else the text of a file beside this one, in UTF-8 or UTF-16."""
    text = os.environ.get(variable) or Path(__file__).with_name(file).read_text("ascii", "ignore")
    return text.replace("\0", "").strip()


# One secret a line, and two during a rotation. Comments, quotes and `DUNLIN_SECRET=` are ignored.
_SECRETS = re.findall(r"(?m)^[^#\n]*whsec_([A-Za-z0-9+/]+)", _setting("DUNLIN_SECRET", "dunlin.secret"))
HOOKS = [Webhook(secret + "=" * (-len(secret) % 4)) for secret in _SECRETS]
if not HOOKS:
    raise RuntimeError("no secret in DUNLIN_SECRET or dunlin.secret; `dunlin secret` creates one")


def verify(content: bytes, headers: Iterable[tuple[str, str]]) -> Call | None:
    """The call in a request, or None unless the node has signed it."""
    by_name = dict(headers)
    for hook in HOOKS:
        try:
            return cast(Call, hook.verify(content, by_name))
        except (WebhookVerificationError, ValueError):
            continue
    return None


def command(name: str, **parameters: object) -> dict[str, Any]:
    """Runs any method of the server API that the key permits."""
    api = os.environ.get("DUNLIN_API", "http://127.0.0.1:7080")
    key = _setting("DUNLIN_KEY", "dunlin.key")
    headers = {"authorization": f"Bearer {key}", "content-type": "application/json"}
    request = Request(f"{api}/v1/{name}", json.dumps(parameters).encode(), headers)
    with urlopen(request, timeout=15) as response:
        return dict(json.load(response))


def push(event: str, body: object, **to: str) -> int:
    """Sends an event to a `user`, `group` or `session` at any time. Returns the number of receivers."""
    return int(command("push", event=event, body=body, **to)["queued"])


def publish(channel: str, event: str, body: object, **options: str) -> str:
    """Adds an item to a channel, optionally with `id` and `author`. Returns its position."""
    return str(command("publish", channel=channel, event=event, body=body, **options)["position"])


def pass_event(channel: str, event: str, body: object) -> None:
    """Sends an event that no history keeps."""
    command("pass", channel=channel, event=event, body=body)


def position(channel: str) -> str:
    """The newest position. Read it before your own data, and give it to the page as `since`."""
    return str(command("position", channel=channel)["position"])


def leave(channel: str, user: str) -> int:
    """Ends the subscriptions of a user, and returns their number."""
    return int(command("leave", channel=channel, user=user)["count"])


def erase(**items: str | bool) -> int:
    """Erases items of a `channel` by `id`, `position`, `user` or `all=True`, and returns their number.

    With `all_channels=True` in place of `channel`, it erases all items of a `user`.
    """
    return int(command("erase", **items)["count"])
