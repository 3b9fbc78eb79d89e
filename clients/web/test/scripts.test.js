// scripts.test.js: the scripts that all clients pass, see interop/golden/client-scripts.md.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { play } from "../testing/player/player.js";

const SEEDS = [1, 2, 3];

function read(name) {
  return JSON.parse(readFileSync(new URL(`../../../interop/golden/client-scripts/${name}.json`, import.meta.url), "utf8"));
}

for (const level of ["calls", "sessions", "gathering", "users", "state", "tickets", "channels"]) {
  const file = read(level);
  describe(level, () => {
    for (const script of file.scripts) {
      test(script.name, async () => {
        for (const seed of SEEDS) await play(file, script, seed);
      });
    }
  });
}

test("the player fails each wrong script at its last step", async () => {
  const file = read("wrong");
  for (const script of file.scripts) {
    await play(file, { ...script, steps: script.steps.slice(0, -1) }, 1);
    await assert.rejects(play(file, script, 1), Error, script.name);
  }
});
