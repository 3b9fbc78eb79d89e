// blocks.mjs: reads the code blocks of the manual's pages.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

/** The recipes for TypeScript rooms, by their path from docs/. */
export const RECIPES = "../crates/dunlin-scripts/docs/recipes.md";

/** @param {string} page in docs/ */
const read = (page) => readFileSync(new URL(`../../docs/${page}`, import.meta.url), "utf8");

/** @param {string} page in docs/ @param {string[]} languages */
export function blocksOf(page, ...languages) {
  const blocks = [...read(page).matchAll(/^```(\S*)\n(.*?)^```/gms)].filter(([, language]) => languages.includes(language));
  assert(blocks.length > 0, `${page} has no code in ${languages}`);
  return blocks.map(([, , code]) => code);
}

/** Returns the blocks of docs/typescript.md, except its diffs. */
export function guideBlocks() {
  const [room, line, html, script, migrate, typedCalls, test, ...others] = blocksOf("typescript.md", "ts", "html");
  assert.deepEqual(others, [], "the guide has a block that nothing runs");
  return { room, line, html, script, migrate, typedCalls, test };
}

/**
 * Returns the files of the game in docs/typescript.md, as a reader has them after a step.
 * @param {string} [title] The step's heading without its number. The default is the end of the guide.
 * @returns {Record<string, string>} The text for each path in the project.
 */
export function gameAfter(title) {
  const { room, html, script } = guideBlocks();
  /** @type {Record<string, string>} */
  const files = { "duel.ts": room, "page/duel.html": html, "page/duel.ts": script };

  for (const step of read("typescript.md").split(/^## \d+\. /m)) {
    for (const [, path, diff] of step.matchAll(/(?:`([^`\n]+)`:\n\n)?^```diff\n(.*?)^```/gms)) {
      assert(path in files, `the guide names no file before this diff:\n${diff}`);
      files[path] = diff.split(" // ...\n").reduce(applyHunk, files[path]);
    }
    if (step.startsWith(`${title}\n`)) return files;
  }
  assert.equal(title, undefined, "the guide has no such step");
  return files;
}

/** A reader finds the place by the hunk's old lines, so they must be unique. @param {string} code @param {string} hunk */
function applyHunk(code, hunk) {
  const before = hunk.replace(/^\+.*\n/gm, "").replace(/^[ -]/gm, "");
  const after = hunk.replace(/^-.*\n/gm, "").replace(/^[ +]/gm, "");

  const parts = `\n${code}`.split(`\n${before}`);
  assert.equal(parts.length, 2, `these lines must occur exactly once:\n${before}`);
  return parts.join(`\n${after}`).slice(1);
}
