"""The chat of {{name}}. dunlin sends each call of a player as an HTTP request, and applies the reply."""

import os
from pathlib import Path

from flask import Flask, request
from standardwebhooks import Webhook, WebhookVerificationError

SECRET = os.environ.get("DUNLIN_SECRET") or Path(__file__).with_name("dunlin.secret").read_text()

app = Flask(__name__, static_folder="page", static_url_path="")
# During a rotation the file has two secrets, and the first one counts.
hook = Webhook(SECRET.split()[0])
app.register_error_handler(WebhookVerificationError, lambda error: (str(error), 401))


def verified_call():
    """The call, if it is signed by the node."""
    return hook.verify(request.get_data(), dict(request.headers))


@app.get("/")
def page():
    return app.send_static_file("index.html")


@app.post("/chat/join")
def join():
    call = verified_call()
    wanted = call["body"]
    if not wanted.get("name"):
        return {"message": "choose a name"}, 422
    room, previous = wanted["room"], call["attributes"].get("room")
    leave = [] if previous in (None, room) else [previous]
    return {"uid": wanted["name"], "set": {"room": room}, "leave": leave, "join": [room], "body": {"room": room}}


@app.post("/chat/say")
def say():
    call = verified_call()
    if not call["uid"]:
        return {"message": "join a room first"}, 403
    line = {"from": call["uid"], "text": call["body"]}
    return {"push": [{"group": call["attributes"]["room"], "event": "onLine", "body": line}]}
