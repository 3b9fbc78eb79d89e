// blocks.mjs: reads the code blocks of the manual's pages.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

/** @param {string} page in docs/ @param {string[]} languages */
export function blocksOf(page, ...languages) {
  const text = readFileSync(new URL(`../../docs/${page}`, import.meta.url), "utf8");
  const blocks = [...text.matchAll(/^```(\w*)\n(.*?)^```/gms)].filter(([, language]) => languages.includes(language));
  assert(blocks.length > 0, `${page} has no code in ${languages}`);
  return blocks.map(([, , code]) => code);
}

/** Returns the parts of the game in docs/typescript.md. */
export function guideBlocks() {
  const [room, line, html, script, typedCalls, test, migrate, ...others] = blocksOf("typescript.md", "ts", "html");
  assert.deepEqual(others, [], "the guide has a block that nothing runs");
  return { room, line, html, script, typedCalls, test, migrate };
}
