"""A chat. dunlin forwards each client call as an HTTP request and applies your reply."""

from pathlib import Path
from typing import Any
from uuid import uuid4

from fastapi import APIRouter, Depends, FastAPI, HTTPException, Request
from fastapi.staticfiles import StaticFiles
from pydantic import BaseModel, Field

import dunlin


class Call[Body](BaseModel):
    uid: str | None
    attributes: dict[str, Any]
    body: Body

    def author(self) -> str:
        """Returns the caller's name. The caller must be logged in."""
        if self.uid is None:
            raise HTTPException(403, "join a room first")
        return self.uid


class Event(BaseModel):
    event: str
    body: Any
    channel: str | None = None
    group: str | None = None
    user: str | None = None
    id: str | None = None
    author: str | None = None


class Reply(BaseModel):
    """Unset fields are sent as null, which the node ignores."""

    uid: str | None = None
    claims: dict[str, Any] | None = None
    logout: bool | None = None
    set: dict[str, Any] | None = None
    leave: list[str] | None = None
    join: list[str] | None = None
    push: list[Event] | None = None
    body: Any = {}
    kick: str | None = None


class Grant(BaseModel):
    info: dict[str, Any] | None = None
    hidden: bool | None = None
    may_send: bool | None = None


class Subscribe(BaseModel):
    key: str


class Join(BaseModel):
    name: str = Field(min_length=1)
    room: str = Field(min_length=1)


class Whisper(BaseModel):
    to: str = Field(min_length=1)
    text: str = Field(min_length=1)


async def verify(request: Request) -> None:
    """Rejects requests that the node has not signed."""
    if not dunlin.verify(await request.body(), request.headers.items()):
        raise HTTPException(401, "invalid signature")


chat = APIRouter(dependencies=[Depends(verify)])


@chat.post("/chat/join")
async def join(call: Call[Join]) -> Reply:
    return Reply(uid=call.body.name, set={"room": call.body.room}, body={"room": call.body.room})


@chat.post("/subscribe")
async def subscribe(call: Call[Subscribe]) -> Grant:
    """The node calls this to authorize each subscription. All subscribers can see `info`."""
    if call.body.key != call.attributes.get("room"):
        raise HTTPException(403, "join this room first")
    return Grant(info={"name": call.uid})


@chat.post("/chat/say")
async def say(call: Call[str]) -> Reply:
    line = {"from": call.author(), "text": call.body}
    channel = "chat:" + call.attributes["room"]
    # `id` and `author` let you erase the message later. If you store messages, use the primary key as `id`.
    return Reply(push=[Event(channel=channel, event="onLine", body=line, id=str(uuid4()), author=call.uid)])


# Not `async`, because `push` blocks. FastAPI runs this function in a thread.
@chat.post("/chat/whisper")
def whisper(call: Call[Whisper]) -> Reply:
    line = {"from": call.author(), "text": call.body.text}
    # Unlike an event in the reply, a push tells you how many clients received it.
    if not dunlin.push("onWhisper", line, user=call.body.to):
        raise HTTPException(409, "this player is not online")
    # FastAPI would send `None` as `null`, which isn't a valid reply.
    return Reply()


app = FastAPI()
app.include_router(chat)
app.mount("/", StaticFiles(directory=Path(__file__).with_name("page"), html=True))
