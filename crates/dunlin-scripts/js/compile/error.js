// The error for a file that can't be compiled.

export class CompileError extends Error {
  /** @param {string} message @param {number} [line] Counts from 1. A mistake in the settings has none. */
  constructor(message, line) {
    super(message);
    this.line = line;
  }
}

/**
 * @param {import("./compiler.js").TypeScript} ts
 * @param {import("typescript").SourceFile} file
 * @param {import("typescript").Node} node
 * @param {string} message
 */
export function errorAt(ts, file, node, message) {
  const { line } = ts.getLineAndCharacterOfPosition(file, ts.skipTrivia(file.text, node.pos));
  return new CompileError(message, line + 1);
}
