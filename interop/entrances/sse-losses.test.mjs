// With the guide's recipe, the AI SDK shows a whole response or an error, whatever happens to the only node.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { DefaultChatTransport, readUIMessageStream } from "ai";
import { fetch as resumingFetch } from "../../clients/web/sse.js";
import { eventually } from "../processes/wait.mjs";
import { blocksOf, createCluster, serve } from "./cluster.mjs";

const cluster = createCluster("sse-losses", "");
const site = `http://${cluster.host}:8000`;
const SETTINGS = `
${blocksOf("sse.md", "toml").join("\n")}
[channels.saved]
allow = "users"
history = 100
stored = true

[clients.login]
url = "${site}/login"
secret_file = "dunlin.secret"
`;

const recipe = blocksOf("sse.md", "js").find((block) => block.includes("DefaultChatTransport"));
const source = recipe.replace(/^import.*$/m, "").replace('"/chat"', `"${site}/chat"`);
const transportOf = new Function("DefaultChatTransport", "fetch", "chatId", `${source}; return transport;`);

/** @type {Map<string, Chat>} */
const chats = new Map();
/** Each of these tokens logs in once, for three seconds. @type {Set<string>} */
const unusedTokens = new Set();
let apiKey = "";

/** Calls the server API, and retries while the node restarts. @param {string} method @param {object} body */
function command(method, body) {
  const headers = { authorization: `Bearer ${apiKey}`, "content-type": "application/json" };
  return eventually(async () => {
    const response = await fetch(`http://${cluster.address(0, "api")}/v1/${method}`, { method: "POST", headers, body: JSON.stringify(body) });
    const result = await response.json();
    assert(response.ok, JSON.stringify(result));
    return result;
  });
}

/** A chat with one response in progress. */
class Chat {
  id = randomUUID();
  channel = "";
  position = "";
  chunkCount = 0;
  /** The method of each request that the app has redirected. @type {string[]} */
  requests = [];

  /** @param {string} namespace */
  static async start(namespace) {
    const chat = new Chat();
    chat.channel = `${namespace}:${chat.id}`;
    chat.position = (await command("position", { channel: chat.channel })).position;
    chats.set(chat.id, chat);

    await chat.publish({ type: "text-start", id: "0" });
    await chat.write("one ");
    return chat;
  }

  /** @param {object} body */
  async publish(body, event = "message") {
    await command("publish", { channel: this.channel, event, body, id: `${this.chunkCount}` });
    this.chunkCount++;
  }

  /** @param {string} delta */
  write(delta) {
    return this.publish({ type: "text-delta", id: "0", delta });
  }

  async finish() {
    await this.write("last");
    await this.publish({ $count: this.chunkCount }, "$end");
  }

  /** The text that a page shows in the end, or its error. @param {"sendMessages" | "reconnectToStream"} method */
  async show(method) {
    const transport = transportOf(DefaultChatTransport, resumingFetch, this.id);
    const stream = await transport[method]({ chatId: this.id, messages: [], trigger: "submit-message" });
    let text = "";
    try {
      for await (const message of readUIMessageStream({ stream, terminateOnError: true })) text = message.parts[0].text;
    } catch (error) {
      return `error: ${error.message}`;
    }
    return text;
  }
}

/** @param {import("node:http").IncomingMessage} request @param {string} body */
function respond({ url, method }, body) {
  if (url === "/login") return unusedTokens.delete(/token-[\w-]+/.exec(body)?.[0]) ? { uid: "ann", expires_in: 3 } : [401];
  if (!url.startsWith("/chat")) return {};

  const chat = chats.get(method === "POST" ? JSON.parse(body).id : url.split("/")[2]);
  chat.requests.push(method);
  const token = `token-${randomUUID()}`;
  unusedTokens.add(token);
  return [303, { location: `http://${cluster.address(0, "clients")}/events?channel=${chat.channel}&since=${chat.position}&token=${token}` }];
}

before(async () => {
  appendFileSync(join(cluster.folder, "dunlin.toml"), SETTINGS);
  const args = ["key", "test", "--may", "publish,position", "--file", "api-keys.toml"];
  apiKey = execFileSync(cluster.program, args, { cwd: cluster.folder, encoding: "utf8" }).trim();
  await Promise.all([serve(cluster.host, respond), cluster.start(0)]);
});

after(() => cluster.close());

test("after a restart, a reloaded page shows a saved response, and an error for one in memory", async () => {
  const inMemory = await Chat.start("answers");
  const saved = await Chat.start("saved");
  await cluster.restart([0]);
  await inMemory.finish();
  await saved.finish();

  assert.match(await inMemory.show("reconnectToStream"), /^error: .*missing events/);
  assert.equal(await saved.show("reconnectToStream"), "one last");
});

test("a crash leaves no silent gap in a saved response", async (t) => {
  const chat = await Chat.start("saved");
  // The restart saves the beginning. The next chunk is lost, unless a periodic save precedes the crash.
  await cluster.restart([0]);
  await chat.write("two ");
  await cluster.end(0, "SIGKILL");
  await cluster.start(0);
  await chat.finish();

  const shown = await chat.show("reconnectToStream");
  t.diagnostic(shown);
  assert.match(shown, /^error: .*missing events|^one two last$/);
});

test("an oversized chunk is an error", async () => {
  const chat = await Chat.start("answers");
  await chat.publish({ event: "message", length: 70_000 }, "$too_large");
  await chat.finish();
  assert.match(await chat.show("sendMessages"), /^error: .*size limit/);
});

test("a response outlasts its tokens, and starts the model once", async () => {
  const chat = await Chat.start("answers");
  const shown = chat.show("sendMessages");
  await eventually(() => assert(chat.requests.length >= 3));
  await chat.finish();

  assert.equal(await shown, "one last");
  assert.equal(chat.requests.lastIndexOf("POST"), 0);
});
