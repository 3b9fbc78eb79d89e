// chat.mjs: plays the chats that `dunlin new --http` has made, then makes calls with pauses in which a server closes idle connections.
//
// Usage: node chat.mjs CALLS NAME=HOST...
//
// Each host has a node on port 3250 and its application on port 8000. REVOKED is a secret that the applications must not accept.
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { subscribe } from "../../clients/web/channels.js";
import { connect } from "../../clients/web/dunlin.js";

const calls = Number(process.argv[2]);
const gates = process.argv.slice(3).map((gate) => gate.split("="));
/** Longer than Node (5 s) and gunicorn (2 s) keep an idle connection. */
const PAUSE_MAX_MS = 10_000;
const PLAYERS = Math.min(500, Math.ceil(calls / 2));

async function player(host, name) {
  const client = connect(`ws://${host}:3250/`, { timeout: 10_000, reconnect: false });
  const lines = [];
  client.on("onWhisper", (line) => lines.push({ ...line, isWhisper: true }));
  await client.ready();
  const join = (room = "pond") => client.request("Chat.join", { name, room });
  /** Subscribes to the channel of a room, and waits for the response. */
  const read = async (room) => {
    const channel = subscribe(client, `chat:${room}`, { last: 10 });
    channel.on("onLine", (line) => lines.push(line));
    await new Promise((resolve) => channel.watchStatus(({ state, error }) => (state !== "joining" || error) && resolve()));
    return channel;
  };
  return { client, lines, join, read };
}

/** Waits until a player has a line, and takes all its lines. @param {{ lines: object[] }} player */
async function received({ lines }) {
  for (let waits = 0; !lines.length && waits < 1000; waits++) await sleep(10);
  return lines.splice(0);
}

/** Input that a framework's validation rejects reaches the client as its own fault, with the name of the field. @param {string} host */
async function validation(host) {
  const { client, read } = await player(host, "eve");
  const cases = [[{ name: "", room: "pond" }, "name"], [{ name: "eve" }, "room"], ["no object", ""], [null, ""]];
  for (const [body, field] of cases) {
    const error = await client.request("Chat.join", body).then(() => ({}), (error) => error);
    const text = JSON.stringify([error.code, error.message, error.details]);
    assert([400, 422].includes(error.code) && text.includes(String(field)), `${JSON.stringify(body)} gives ${text}`);
  }
  await assert.rejects(client.request("Chat.say", "too early"), { code: 403, message: "join a room first" });
  assert.equal((await read("pond")).status.error?.code, 403);
  // FastAPI leaves an unknown path to its static files, which reject the method.
  await assert.rejects(client.request("Chat.none"), { code: 404 });
}

/** The application rejects a call that is signed with the secret in a comment of its file. @param {string} host @param {string} name */
async function forgery(host, name) {
  const body = JSON.stringify({ route: "Chat.join", session: "1", uid: null, attributes: {}, body: { name: "eve", room: "pond" } });
  const time = String(Math.floor(Date.now() / 1000));
  const key = Buffer.from(String(process.env.REVOKED).replace("whsec_", ""), "base64");
  const signature = createHmac("sha256", key).update(`1.${time}.${body}`).digest("base64");
  const headers = { "content-type": "application/json", "webhook-id": "1", "webhook-timestamp": time, "webhook-signature": `v1,${signature}` };
  const response = await fetch(`http://${host}:8000/chat/join${name === "django" ? "/" : ""}`, { method: "POST", headers, body });
  assert.equal(response.status, 401);
}

/** Two players meet in a room, see its history and each other, whisper through the server API, and part. @param {string} host */
async function chat(host) {
  const [ann, bob] = [await player(host, "ann"), await player(host, "bob")];
  assert.deepEqual(await ann.join(), { room: "pond" });
  await ann.read("pond");
  await ann.client.request("Chat.say", "héllo 🐸");
  await bob.join();
  const pond = await bob.read("pond");
  for (const reader of [ann, bob]) assert.deepEqual(await received(reader), [{ from: "ann", text: "héllo 🐸" }]);
  assert.deepEqual((await pond.members()).members, { ann: { name: "ann" }, bob: { name: "bob" } });
  const { error } = (await bob.read("lake")).status;
  assert.deepEqual([error?.code, error?.message], [403, "join this room first"]);

  // A reply with unset fields has not logged ann out.
  await ann.client.request("Chat.whisper", { to: "bob", text: "psst 🐸" });
  assert.deepEqual(await received(bob), [{ from: "ann", text: "psst 🐸", isWhisper: true }]);
  await assert.rejects(ann.client.request("Chat.whisper", { to: "cid", text: "psst" }), { code: 409, message: "this player is not online" });

  pond.close();
  await bob.join("lake");
  await bob.read("lake");
  await ann.client.request("Chat.say", "for the pond");
  await bob.client.request("Chat.say", "for the lake");
  assert.deepEqual(await received(ann), [{ from: "ann", text: "for the pond" }]);
  assert.deepEqual(await received(bob), [{ from: "bob", text: "for the lake" }]);
}

/** Makes calls with pauses, and returns the errors. */
async function pause(host) {
  const failures = [];
  const players = Array.from({ length: PLAYERS }, async (_, number) => {
    const { client, join } = await player(host, `player-${number}`);
    for (let call = number; call < calls; call += PLAYERS) {
      await sleep(Math.random() * PAUSE_MAX_MS);
      await join().catch((error) => failures.push(error.message));
    }
    client.close();
  });
  await Promise.all(players);
  return failures;
}

for (const [name, host] of gates) {
  for (const claim of [validation, forgery, chat]) await claim(host, name).catch((error) => assert.fail(`${name}: ${error.stack}`));
  console.log(`${name}: invalid and forged calls are refused, lines, history, presence and whispers arrive`);
}
const failures = await Promise.all(gates.map(async ([name, host]) => [name, await pause(host)]));
assert.deepEqual(failures, gates.map(([name]) => [name, []]));
console.log(`${calls} calls of each with pauses of up to ${PAUSE_MAX_MS / 1000} s, none failed`);
process.exit(0);
