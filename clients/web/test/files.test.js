// files.test.js: users copy the client's files by name, so a module never needs another file, and files of
// different releases fail together.
import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { VERSION, connect } from "../dunlin.js";
import { fakeWebSocket } from "../testing/fake-socket.js";

/** The other modules that each one and its types may import. */
const NEEDS = {
  dunlin: [],
  sse: [],
  sync: ["dunlin"],
  predict: ["dunlin", "sync"],
  matchmaking: ["dunlin", "sync"],
  room: ["dunlin", "sync", "matchmaking", "infer"],
  channels: ["dunlin", "sync"],
  changes: ["dunlin", "sync", "channels"],
  pusher: ["dunlin", "sync", "channels"],
  react: ["dunlin", "sync", "channels"],
  "react-room": ["dunlin", "sync", "react", "room", "infer"],
  rows: ["dunlin", "sync", "channels"],
  "react-rows": ["dunlin", "sync", "channels", "rows"],
};

for (const [name, needs] of Object.entries(NEEDS)) {
  test(`a copy of ${name}.js and its types needs only [${needs}]`, () => {
    for (const file of [`${name}.js`, `${name}.d.ts`]) {
      const code = readFileSync(new URL(`../${file}`, import.meta.url), "utf8");
      for (const [, imported] of code.matchAll(/from "\.\/(.+)\.js";$/gm)) {
        assert(needs.includes(imported), `${file} imports ${imported}.js`);
      }
    }
  });
}

const HOOKS = ["useCallback", "useEffect", "useMemo", "useReducer", "useRef", "useState", "useSyncExternalStore"];

/** Copies the files, gives one of them another version, and returns its URL. */
function copyWithOtherVersion(context, name) {
  const folder = mkdtempSync(join(tmpdir(), "dunlin-files-"));
  context.after(() => rmSync(folder, { recursive: true }));
  for (const file of ["package.json", ...Object.keys(NEEDS).map((other) => `${other}.js`)]) {
    cpSync(new URL(`../${file}`, import.meta.url), join(folder, file));
  }
  mkdirSync(join(folder, "node_modules/react"), { recursive: true });
  writeFileSync(join(folder, "node_modules/react/index.js"), HOOKS.map((hook) => `exports.${hook} = null;`).join("\n"));

  const path = join(folder, `${name}.js`);
  writeFileSync(path, readFileSync(path, "utf8").replaceAll(VERSION, "9.9.9"));
  return pathToFileURL(path);
}

for (const name of Object.keys(NEEDS).filter((name) => NEEDS[name].includes("dunlin"))) {
  test(`${name}.js doesn't load beside the dunlin.js of another release`, async (context) => {
    const cause = `${name}.js is from dunlin 9.9.9, but dunlin.js is from ${VERSION}`;
    const message = `${cause}: replace all of the client's files with \`dunlin source\``;
    await assert.rejects(import(copyWithOtherVersion(context, name)), { message });
  });
}

test("a module that doesn't name the client's version receives neither state nor logins", (context) => {
  const client = connect("ws://gate.test/", { WebSocket: fakeWebSocket() });
  context.after(() => client.close());

  for (const name of ["$patch", "$login"]) {
    for (const moduleVersion of [undefined, "9.9.9"]) {
      assert.throws(() => client.on(name, () => {}, { moduleVersion }), /dunlin source/);
    }
  }
});
