// The chat of {{name}}. dunlin sends each call of a player as an HTTP request, and applies the reply.
import { randomUUID } from "node:crypto";
import { fileURLToPath } from "node:url";
import express from "express";
import { Refusal, method, push } from "./dunlin-server.js";

/** @typedef {import("./dunlin-server.js").Call} Call */

/** @param {string} name */
const file = (name) => fileURLToPath(new URL(name, import.meta.url));

/** A text in the body of a call. @param {Call} call @param {string} name */
function field({ body }, name) {
  const value = body?.[name];
  if (!value || typeof value !== "string") throw new Refusal(422, `${name} must be a text`);
  return value;
}

/** The name of the caller, who has to be logged in. @param {Call} call */
function author({ uid }) {
  if (!uid) throw new Refusal(403, "join a room first");
  return uid;
}

export const app = express();
app.use(express.static(file("page")));

app.post("/chat/join", method((call) => {
  const [name, room] = [field(call, "name"), field(call, "room")];
  return { uid: name, set: { room }, body: { room } };
}));

// Before a client may read a channel, the node asks here. All members see `info`.
app.post("/subscribe", method((call) => {
  if (call.body.key !== call.attributes.room) throw new Refusal(403, "join this room first");
  return { info: { name: call.uid } };
}));

app.post("/chat/say", method((call) => {
  const line = { from: author(call), text: call.body };
  const channel = `chat:${call.attributes.room}`;
  // `id` and `author` let you erase the line later. If you store lines, use their primary key as `id`.
  return { push: [{ channel, event: "onLine", body: line, id: randomUUID(), author: line.from }] };
}));

app.post("/chat/whisper", method(async (call) => {
  const line = { from: author(call), text: field(call, "text") };
  // Unlike an event in the reply, a push returns the number of its receivers.
  const receivers = await push("onWhisper", line, { user: field(call, "to") });
  if (!receivers) throw new Refusal(409, "this player is not online");
}));

if (process.argv[1] === file("app.js")) app.listen(Number(process.env.PORT || 8000), process.env.HOST || "127.0.0.1");
