// Tests that no text of an API document becomes code in the snippets of the playground.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

import { example, fits, label, shapeOf } from "../../crates/dunlin-node/src/playground/page/schema.js";
import { snippet } from "../../crates/dunlin-node/src/playground/page/snippets.js";

// `^` stands for the attacker's code, since no snippet has it.
const ATTACKS = ["\n^\r^\u0085^\u2028^\u2029^", "\"^\\\"^'^`^$HOME*/^\\", "\u001b[201~\u0003\u202e^", "--flag", "__proto__", "constructor"];

/**
 * The snippet for the example of a document that has this text as each name and value.
 * @param {string} language
 * @param {string} text
 */
function hostile(language, text) {
  const properties = {
    [text]: { type: "string", default: text, description: text },
    choice: { $ref: `#/$defs/${encodeURIComponent(text)}` },
    formatted: { type: "string", format: text },
    list: { type: "array", items: { type: "integer", format: text } },
    map: { additionalProperties: true, default: { [text]: [text] } },
  };
  const [route, schema] = [`${text}.${text}`, { properties, required: Object.keys(properties) }];
  const types = { routes: { [route]: { in: schema } }, $defs: { [text]: { enum: [text, "other"] } } };
  const body = JSON.stringify(example(shapeOf(schema, types.$defs)));
  const code = snippet(language, { mode: "notify", route, body }, { types, url: "ws://pond.example/" });
  assert.doesNotMatch(code, /[\p{Cc}\u2028-\u202e]/u);
  return { route, body, code };
}

test("a snippet in TypeScript sends the route and the body as they are", () => {
  for (const { route, body, code } of ATTACKS.map((text) => hostile("typescript", text))) {
    const client = { notify: (name, value) => [name, JSON.stringify(value)] };
    assert.deepEqual(runInNewContext(code, { client }), [route, body]);
  }
});

test("a command has the handshake data of its client", () => {
  const code = snippet("shell", { mode: "request", route: "Pond.join", user: { name: "ann" } }, { url: "ws://pond.example/" });
  assert.equal(code, `dunlin client ws://pond.example/ --user '{"name":"ann"}' request Pond.join null`);
});

test("a snippet in C# has the document's text only in strings and names", () => {
  for (const { code } of ATTACKS.map((text) => hostile("csharp", text))) {
    assert.match(code.replace(/"(\\.|[^"\\])*"/g, ""), /^[\w .,=(){}[\]]*new long\[\][\w .,=(){}[\]]*;$/);
  }
});

test("a command gets the route and the body as values", () => {
  for (const { route, body, code } of ATTACKS.map((text) => hostile("shell", text))) {
    const words = execFileSync("bash", ["-c", `dunlin() { printf '%s\\0' "$@"; }; ${code}`], { encoding: "utf8" });
    assert.deepEqual(words.split("\0").slice(3, -1), [...(route.startsWith("-") ? ["--"] : []), route, body]);
  }
});

test("a nullable schema also permits null", () => {
  const shape = shapeOf({ type: "string", nullable: true }, {});
  assert.equal(label(shape), "string | null");
  assert.deepEqual([null, "a", 1].map((value) => fits(shape, value)), [true, true, false]);
});
