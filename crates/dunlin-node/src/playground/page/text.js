// text.js: writes any text as a literal of a snippet. It may come from a hostile API document. No DOM.

/** Characters that end a line in some language, control a terminal, or reorder what an editor shows. */
const SPECIAL = /[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu;

/** @type {(value: string) => string} A string of JavaScript or C#. */
export const text = (value) => JSON.stringify(value).replace(SPECIAL, (letter) => `\\u${letter.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** @type {(value: string) => string} A word of a shell. A terminal obeys control characters even in quotes. */
export function word(value) {
  if (/^\w[\w./:-]*$/.test(value)) return value;
  const bytes = (/** @type {string} */ letter) => `'$'${encodeURIComponent(letter).replaceAll("%", "\\x")}''`;
  return `'${value.replaceAll("'", "'\\''").replace(SPECIAL, bytes)}'`;
}
