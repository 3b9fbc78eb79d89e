// files.test.js: users copy the client's files by name, so a released module never needs another file.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

/** What each module and its types needed when it was released. */
const NEEDS = {
  dunlin: [],
  sse: [],
  sync: ["dunlin"],
  predict: ["dunlin", "sync"],
  matchmaking: ["dunlin", "sync"],
  channels: ["dunlin", "sync"],
  changes: ["dunlin", "sync", "channels"],
  pusher: ["dunlin", "sync", "channels"],
  react: ["dunlin", "sync", "channels"],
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
