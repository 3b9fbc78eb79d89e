// generated.test.js: the types that `dunlin gen ts` writes compile with the client's, and a changed field fails at the line that uses it.
// DUNLIN is the path of the command.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import ts from "typescript";

const skip = !process.env.DUNLIN && "DUNLIN is not set";
const DOCUMENT = readFileSync(new URL("../../../interop/typed/api.json", import.meta.url), "utf8");
const [USE, API] = ["use.ts", "api.ts"].map((name) => fileURLToPath(new URL(`generated/${name}`, import.meta.url)));
const OPTIONS = { strict: true, noUnusedParameters: true, target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.NodeNext, types: [], skipDefaultLibCheck: true };

async function generate(document) {
  const folder = await mkdtemp(join(tmpdir(), "dunlin-gen-"));
  try {
    await writeFile(join(folder, "api.json"), document);
    return execFileSync(process.env.DUNLIN, ["gen", "ts", "--from", "api.json"], { cwd: folder, encoding: "utf8", stdio: "pipe" });
  } finally {
    await rm(folder, { recursive: true });
  }
}

const parsed = new Map();

/** The lines with errors when `root` is compiled with the types of `document`. */
async function failures(document, root = USE) {
  const [api, host] = [await generate(document), ts.createCompilerHost(OPTIONS)];
  const { fileExists, getSourceFile } = host;
  host.fileExists = (path) => path === API || fileExists(path);
  host.getSourceFile = (path, options) => {
    if (path === API) return ts.createSourceFile(path, api, options);
    if (!parsed.has(path)) parsed.set(path, getSourceFile(path, options));
    return parsed.get(path);
  };
  return ts.getPreEmitDiagnostics(ts.createProgram([root], OPTIONS, host)).map(({ file, start, messageText }) => {
    const line = file.text.split("\n")[file.getLineAndCharacterOfPosition(start).line];
    return `${line} <- ${ts.flattenDiagnosticMessageText(messageText, " ")}`;
  });
}

test("a program with calls, errors, events, state and channels compiles", { skip }, async () => {
  assert.deepEqual(await failures(DOCUMENT), []);
});

const renamed = (field) => DOCUMENT.replaceAll(`"${field}"`, '"other"');
const changed = (change) => JSON.stringify(JSON.parse(DOCUMENT), (key, value) => change(key, value));

for (const [what, field, document] of [
  ["a renamed field of a payload", "tableKey", renamed("tableKey")],
  ["a renamed field of an event", "text", renamed("text")],
  ["a renamed field of an error", "seats", renamed("seats")],
  ["a renamed field of a part", "points", renamed("points")],
  ["a removed part", "visits", changed((key, value) => (key === "visits" ? undefined : value))],
  ["another type of a field of a response", "is_open", changed((key, value) => (key === "is_open" ? { type: "string" } : value))],
]) {
  test(`${what} fails at the line that uses it, and at no other`, { skip }, async () => {
    const lines = await failures(document);
    assert.ok(lines.length > 0 && lines.every((line) => line.includes(`// uses ${field} <-`)), lines.join("\n"));
  });
}

test("the schemas of Pydantic, zod and schemars have types that fit their values", { skip }, async () => {
  const document = readFileSync(new URL("../../../crates/dunlin-gen/tests/it/libraries.json", import.meta.url), "utf8");
  assert.deepEqual(await failures(document, fileURLToPath(new URL("generated/libraries.ts", import.meta.url))), []);
});

test("types may have the names of keywords, of global types and of the file's own", { skip }, async () => {
  const names = ["Api", "Api_", "string", "Error", "Record", "2d", "a-b", "a_b", "API_ID", "isError", ""];
  const $defs = Object.fromEntries(names.map((name) => [name, { properties: { [name]: { $ref: `#/$defs/${name}` } } }]));
  assert.deepEqual(await failures(JSON.stringify({ dunlin_api: 1, name: "odd\nname", $defs }), API), []);
});
