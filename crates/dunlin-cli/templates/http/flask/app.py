"""A chat. dunlin sends each call of a player as an HTTP request, and applies the reply."""

from typing import NoReturn
from uuid import uuid4

from flask import Flask, Response, abort, make_response, request

import dunlin

app = Flask(__name__, static_folder="page", static_url_path="")


def refuse(status: int, message: str) -> NoReturn:
    """Ends the call with an error for the player."""
    abort(make_response({"message": message}, status))


def verified_call() -> dunlin.Call:
    """The call, if the node has signed it."""
    return dunlin.verify(request.get_data(), request.headers.items()) or refuse(401, "invalid signature")


def field(call: dunlin.Call, name: str) -> str:
    """A text in the body of a call."""
    value = call["body"].get(name) if isinstance(call["body"], dict) else None
    return value if value and isinstance(value, str) else refuse(422, f"{name} must be a text")


@app.get("/")
def page() -> Response:
    return app.send_static_file("index.html")


@app.post("/chat/join")
def join() -> dunlin.Reply:
    call = verified_call()
    name, room = field(call, "name"), field(call, "room")
    return {"uid": name, "set": {"room": room}, "body": {"room": room}}


@app.post("/subscribe")
def subscribe() -> dunlin.Grant:
    """Before a client may read a channel, the node asks here. All members see `info`."""
    call = verified_call()
    if call["body"]["key"] != call["attributes"].get("room"):
        refuse(403, "join this room first")
    return {"info": {"name": call["uid"]}}


@app.post("/chat/say")
def say() -> dunlin.Reply:
    call = verified_call()
    line = {"from": call["uid"] or refuse(403, "join a room first"), "text": call["body"]}
    event = {"channel": "chat:" + call["attributes"]["room"], "event": "onLine", "body": line}
    # `id` and `author` let you erase the line later. If you store lines, use their primary key as `id`.
    return {"push": [{**event, "id": str(uuid4()), "author": call["uid"]}]}


@app.post("/chat/whisper")
def whisper() -> dunlin.Reply:
    call = verified_call()
    line = {"from": call["uid"] or refuse(403, "join a room first"), "text": field(call, "text")}
    # Unlike an event in the reply, a push returns the number of its receivers.
    if not dunlin.push("onWhisper", line, user=field(call, "to")):
        refuse(409, "this player is not online")
    return {}
