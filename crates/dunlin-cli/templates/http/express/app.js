// The chat of {{name}}. dunlin sends each call of a player as an HTTP request, and applies the reply.
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import express from "express";
import { Webhook } from "standardwebhooks";

const file = (name) => fileURLToPath(new URL(name, import.meta.url));
const secret = process.env.DUNLIN_SECRET || readFileSync(file("dunlin.secret"), "utf8");

// During a rotation the file has two secrets, and the first one counts.
export const hook = new Webhook(secret.trim().split(/\s/)[0]);
export const app = express();

app.use(express.static(file("page")));

// Only the node has the secret that signs calls.
app.use("/chat", express.text({ type: "application/json" }), (request, response, next) => {
  try {
    request.call = hook.verify(request.body ?? "", request.headers);
    next();
  } catch (error) {
    response.status(401).send(String(error));
  }
});

app.post("/chat/join", ({ call: { body, attributes } }, response) => {
  const { name, room } = body;
  if (!name) return response.status(422).json({ message: "choose a name" });
  const leave = attributes.room && attributes.room !== room ? [attributes.room] : [];
  response.json({ uid: name, set: { room }, leave, join: [room], body: { room } });
});

app.post("/chat/say", ({ call }, response) => {
  if (!call.uid) return response.status(403).json({ message: "join a room first" });
  const line = { from: call.uid, text: call.body };
  response.json({ push: [{ group: call.attributes.room, event: "onLine", body: line }] });
});

if (process.argv[1] === file("app.js")) app.listen(process.env.PORT || 8000, "127.0.0.1");
