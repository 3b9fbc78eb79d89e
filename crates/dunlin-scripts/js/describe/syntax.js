// Reads tsc's syntax nodes. Their own methods and `text` belong to the editor services, which our bundle lacks.

/** @import * as TS from "typescript" */

/**
 * Returns the text of an identifier or a literal, or `undefined` for any other node.
 * @param {any} node
 * @returns {string | undefined}
 */
export const textOf = (node) => node?.text ?? node?.escapedText?.replace(/^___/, "__");

/** Returns a member's name, unless it is computed. @param {{ name?: TS.Node }} member */
export const nameOf = ({ name }) => textOf(name);

/** @param {TS.Node} node @returns {TS.SourceFile} */
export const fileOf = (node) => (node.parent ? fileOf(node.parent) : /** @type {TS.SourceFile} */ (node));

/** Returns the text of a declaration's doc comment. @param {TS.Node} node */
export function docsOf(node) {
  const comment = /** @type {{ jsDoc?: TS.JSDoc[] }} */ (node).jsDoc?.at(-1)?.comment;
  return typeof comment === "string" ? comment : "";
}
