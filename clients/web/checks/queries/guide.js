// guide.js: turns the examples of docs/live-queries.md into functions, so that the tests run what users copy.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { compileFunction } from "node:vm";

const GUIDE = readFileSync(new URL("../../../../docs/live-queries.md", import.meta.url), "utf8");

/**
 * @param {string} text Selects the first example that contains it.
 * @param {string} result The expression to return.
 * @returns {(scope: object) => any} It takes the names that the example leaves to the reader.
 */
export function example(text, result) {
  const code = GUIDE.match(/(?<=```js\n).*?(?=```)/gs)?.find((block) => block.includes(text));
  assert.ok(code, `the guide has no example with ${text}`);
  return /** @type {any} */ (compileFunction(`with (scope) { ${code} return ${result}; }`, ["scope"]));
}
