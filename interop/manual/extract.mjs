// extract.mjs: writes the code of the TypeScript guides into the `dunlin new --node` project in the working directory.
import assert from "node:assert/strict";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { blocksOf, gameAfter, guideBlocks, RECIPES } from "./blocks.mjs";

const { line, typedCalls, test } = guideBlocks();
for (const [path, code] of Object.entries(gameAfter())) writeFileSync(path, code);
appendFileSync("rooms.ts", line);
appendFileSync("page/duel.ts", typedCalls.replace(/^./gm, "// @ts-expect-error\n$&"));
writeFileSync("test/duel.test.ts", test);

const [settings] = blocksOf("typescript.md", "toml");
writeFileSync("dunlin.toml", readFileSync("dunlin.toml", "utf8").replace(/^\[scripts\].*?\n\n/ms, settings));

// reference.test.mjs runs these rooms, so they don't count as examples of a member.
const RUN_ELSEWHERE = ["race.ts", "lounge.ts", "camp.ts"];

const examples = [];
for (const code of [...blocksOf("typescript-rooms.md", "ts"), ...blocksOf(RECIPES, "ts")]) {
  // errors.test.js of dunlin-scripts runs the recipe for Sentry.
  if (code.startsWith("// in rooms.ts\n")) continue;

  const [, path] = code.match(/^\/\/ (\S+\.ts)\n/) ?? assert.fail(`this block names no file:\n${code}`);
  writeFileSync(path, code);
  if (path.includes("/")) continue;

  if (!RUN_ELSEWHERE.includes(path)) examples.push(path);
  // A next release exports the same name as the current one.
  if (!path.startsWith("next-")) appendFileSync("rooms.ts", `export * from "./${path}";\n`);
}
writeFileSync("test/examples.json", JSON.stringify(examples));
