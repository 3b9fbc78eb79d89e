// extract.mjs: writes the code of the TypeScript guides into the `dunlin new --node` project in the working directory.
import assert from "node:assert/strict";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { blocksOf, gameAfter, guideBlocks } from "./blocks.mjs";

const { line, typedCalls, test } = guideBlocks();
for (const [path, code] of Object.entries(gameAfter())) writeFileSync(path, code);
appendFileSync("rooms.ts", line);
appendFileSync("page/duel.ts", typedCalls.replace(/^./gm, "// @ts-expect-error\n$&"));
writeFileSync("test/duel.test.ts", test);

const [settings] = blocksOf("typescript.md", "toml");
writeFileSync("dunlin.toml", readFileSync("dunlin.toml", "utf8").replace(/^\[scripts\].*?\n\n/ms, settings));

const examples = [];
for (const code of blocksOf("typescript-rooms.md", "ts")) {
  const [, path] = code.match(/^\/\/ (\S+\.ts)\n/) ?? assert.fail(`this block names no file:\n${code}`);
  writeFileSync(path, code);
  if (path.includes("/")) continue;

  examples.push(path);
  // A next release exports the same name as the current one.
  if (!path.startsWith("next-")) appendFileSync("rooms.ts", `export * from "./${path}";\n`);
}
writeFileSync("test/examples.json", JSON.stringify(examples));

// The reference's whole files are checked and run too, but don't count as examples of a member.
for (const code of blocksOf("reference/scripts.md", "ts")) {
  const [, path] = code.match(/^\/\/ (\S+\.ts)\n/) ?? [];
  if (!path) continue;

  writeFileSync(path, code);
  if (!path.includes("/")) appendFileSync("rooms.ts", `export * from "./${path}";\n`);
}
