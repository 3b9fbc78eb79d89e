// What a developer learns of a room's exception: from the log, from `onError`, and from an error tracker.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { runInNewContext } from "node:vm";
import { explain } from "../../js/errors.js";
import { Project } from "./project.js";
import { eventually } from "./real-node.js";

const textOf = (error) => explain(undefined, error).text;

test("an error's text has its properties, its causes and the members of an aggregate", () => {
  const refused = Object.assign(new Error("connect ECONNREFUSED"), { code: "ECONNREFUSED", port: 5432 });
  const error = new TypeError("fetch failed", { cause: new AggregateError([refused]) });
  assert.equal(textOf(error), 'TypeError: fetch failed; caused by AggregateError; caused by Error: connect ECONNREFUSED { code: "ECONNREFUSED", port: 5432 }');
  assert.equal(textOf(new Error("no", { cause: { status: 404 } })), 'Error: no; caused by threw { status: 404 }');
});

test("an error from another context has its message", () => {
  assert.equal(textOf(runInNewContext('new TypeError("no", { cause: new Error("why") })')), "TypeError: no; caused by Error: why");
});

test("a long message or a cycle doesn't push the cause out of a line of the log", () => {
  const error = new Error(`Failed query: ${"select ".repeat(999)}`, { cause: new Error("the database is down") });
  error.cause.cause = error;
  assert.match(textOf(error), /…; caused by Error: the database is down$/);
  assert(textOf(error).length < 800);
});

test("an error's text has no password or token", () => {
  const request = { url: "postgres://app:hunter2@db/game", headers: { authorization: "hunter2" }, apiKey: "hunter2" };
  const cause = { status: 401, token: "hunter2" };
  const text = textOf(Object.assign(new Error("no", { cause }), { request, password: "hunter2", status: 401 }));
  assert.doesNotMatch(text, /hunter2/);
  assert.match(text, /status: 401/);
});

async function serve(t, files, flags = []) {
  const project = new Project({ "package.json": '{ "type": "module" }', ...files });
  t.after(() => project.remove());
  const server = project.dunlin("serve", { main: "rooms.ts", node: [process.execPath, ...flags] });
  return { server, client: await project.join(server) };
}

test("what a project logs while it loads is shown, also if it then fails", async (t) => {
  const room = 'import { Room } from "dunlin"; export class Game extends Room {}';
  const { server } = await serve(t, { "rooms.ts": `${room} console.log("connecting"); Promise.reject(new Error("no database"));` });
  await server.printed(/connecting[^]*unhandled rejection: rooms.ts:1: Error: no database/);

  for (const end of ["process.exit(1)", 'throw new Error("invalid settings")']) {
    const project = new Project({ "rooms.mjs": `console.error("set DATABASE_URL"); ${end}` });
    t.after(() => project.remove());

    const failed = project.dunlin("serve", { main: "rooms.mjs", node: [process.execPath] });
    assert.equal((await failed.closed)[0], 2);
    assert.match(failed.output, /set DATABASE_URL/);
  }
});

test("`console.error` shows an error's whole stack and its cause", async (t) => {
  const { server, client } = await serve(t, {
    "rooms.ts": `import { Room } from "dunlin";
      const fail = (depth, cause) => (depth > 0 ? fail(depth - 1, cause) : new Error("cannot save", { cause }));
      export class Game extends Room { messages = { say: () => console.error(fail(10, new Error("the disk is full"))) }; }`,
  });
  await client.request("Game.say");
  await server.printed(/cannot save[^]*\[cause\]: Error: the disk is full/);
  assert.doesNotMatch(server.output, /…/);
});

test("startup lists all fields of a room that are outside its state", async (t) => {
  const project = new Project({ "rooms.mjs": 'import { Room } from "dunlin"; export class Game extends Room { lots = []; deck = {}; turn = 0 }' });
  t.after(() => project.remove());

  const check = project.dunlin("check-config", { main: "rooms.mjs", node: [process.execPath] });
  await check.closed;
  assert.match(check.output, /the field `lots` would be lost.*`deck`, `turn`/);
});

test("a frequent `ApiError` of 500 or more hides no other", async (t) => {
  const { server, client } = await serve(t, {
    "rooms.ts": `import { ApiError, Room } from "dunlin";
      export class Game extends Room { messages = { fail(_, message) { throw new ApiError(500, message); } }; }`,
  });
  const messages = [...Array(20).fill("a common bug"), "a rare bug"];
  await Promise.allSettled(messages.map((message) => client.request("Game.fail", message)));
  await server.printed(/a rare bug/);
});

test("the manual's recipe gives Sentry each exception, and its console integration keeps working", async (t) => {
  const manual = readFileSync(new URL("../../docs/recipes.md", import.meta.url), "utf8");
  const [instrument, recipe] = ["// instrument.mjs", "// in rooms.ts"].map((head) => manual.slice(manual.indexOf(head)).split("```")[0]);
  const transport = `transport: () => ({
    send: async ([, [[, event]]]) => void process.stdout.write("sent " + JSON.stringify([event.message ?? event.exception?.values[0].value, event.tags?.handler]) + "\\n"),
    flush: async () => true,
  })`;
  const files = {
    "instrument.mjs": instrument
      .replace("process.env.SENTRY_DSN", `"http://key@127.0.0.1/1", ${transport}`)
      .replace("all.filter", "[...all, Sentry.captureConsoleIntegration()].filter"),
    "rooms.ts": `${recipe}
      import { Room } from "dunlin";
      export class Game extends Room {
        messages = {
          fail() { throw new Error("in a handler"); },
          failLater: () => void setTimeout(() => { throw new Error("in a callback"); }),
          say: () => console.error("in the console"),
        };
      }`,
  };
  const { server, client } = await serve(t, files, ["--import", "./instrument.mjs"]);

  await assert.rejects(client.request("Game.fail"), { code: 500 });
  await client.request("Game.say");
  await server.printed(/sent \["in a handler","messages.fail"\]/);
  await server.printed(/sent \["in the console"/);
  await server.printed(/"key":"a".*"message":"in the console"/);

  await client.request("Game.failLater");
  await server.printed(/sent \["in a callback","callback"\]/);
});

test("a tick that awaits forever is named, and the process isn't blamed", async (t) => {
  const { server, client } = await serve(t, {
    "rooms.ts": `import { Room } from "dunlin";
      export class Game extends Room {
        state = { isStuck: false };
        messages = { hang() { this.state.isStuck = true; } };
        async onTick() { if (this.state.isStuck) await new Promise(() => {}); }
      }`,
  });

  await client.request("Game.hang");
  await server.printed(/"key":"a".*a tick is stuck/);
  assert.doesNotMatch(server.output, /"took_ms":"?\d{4}.*process is late|process is late.*"took_ms":"?\d{4}/);
});

test("a paused node says so, and blames no tick", async (t) => {
  const { server } = await serve(t, {
    "rooms.ts": `import { Room } from "dunlin";
      export class Game extends Room { async onTick() { await new Promise((resolve) => setTimeout(resolve, 40)); } }`,
  });

  server.child.kill("SIGSTOP");
  await sleep(1_500);
  server.child.kill("SIGCONT");
  await server.printed(/the whole process was paused/);
  assert.doesNotMatch(server.output, /"took_ms":"?\d{4}/);
});

test("a slow handler is named, and not the room whose tick waits for it", async (t) => {
  const { server, client } = await serve(t, {
    "rooms.ts": `import { Room } from "dunlin";
      function think() { for (const end = process.cpuUsage().user + 400_000; process.cpuUsage().user < end; ); }
      export class Game extends Room { messages = { think, async later() { await new Promise(setImmediate); think(); } }; }
      export class Race extends Room { onTick() {} }`,
  });
  await client.request("Race.join", "victim");

  await client.request("Game.think");
  await server.printed(/"cause":"messages.think: blocked all rooms for \d+ ms","hint":"[^"]+","key":"a"/);
  await client.request("Game.later");
  await server.printed(/"cause":"rooms.ts:2: a callback, or code after an `await`, blocked all rooms[^"]*","hint":"[^"]+","key":"a"/);
  await eventually(() => assert.match(server.output, /the rooms' process is late/));
  assert.doesNotMatch(server.output, /a tick took longer/);
});
