// Moves tsc's output back to the lines of its source, so that errors name the right line without a source map, which
// QuickJS couldn't read.
//
// Invariant: only white space between tokens changes. tsc ends its own lines with CRLF, so a lone line feed is part of
// a literal, and it writes all semicolons, so its line breaks mean nothing.

/** @typedef {{ offset: number, line: number }} Anchor A position in the output, and its line in the source. */

/** A line break after these words, or before these operators, would end the statement or be a syntax error. */
const BINDS_NEXT = /\b(async|await|break|continue|return|throw|using|yield) *$/;
const BINDS_PREVIOUS = /^ *(=>|\+\+|--)/;
/** Enough characters for either pattern. */
const CONTEXT_LEN = 12;

/** tsc also maps the end of each node, where no code of that line starts. */
const ENDS = ";,\r";

/**
 * @param {import("./compiler.js").TypeScript} ts
 * @param {string} source
 * @param {string} code tsc's output, without comments.
 * @param {string} mappings Those of its source map.
 */
export function restoreLines(ts, source, code, mappings) {
  const sourceStarts = ts.computeLineStarts(source);
  const pieces = [];
  let offset = 0;
  let line = 0;

  for (const anchor of longestOrderedRun(anchorsOf(ts, code, mappings))) {
    if (anchor.line <= line) continue;

    const piece = joinLines(code.slice(offset, anchor.offset));
    offset = anchor.offset;
    line += ts.computeLineStarts(piece).length - 1;
    if (anchor.line <= line) {
      pieces.push(piece);
      continue;
    }

    const indent = source.slice(sourceStarts[anchor.line], sourceStarts[anchor.line + 1]).match(/^[ \t]*/)?.[0];
    pieces.push(piece.trimEnd(), "\n".repeat(anchor.line - line), indent);
    line = anchor.line;
  }

  pieces.push(joinLines(code.slice(offset)).trimEnd(), "\n");
  return pieces.join("");
}

/** @param {string} code */
const joinLines = (code) => code.replace(/\r\n */g, " ");

/** Returns the positions at which a line may start. @param {import("./compiler.js").TypeScript} ts @param {string} code @param {string} mappings */
function anchorsOf(ts, code, mappings) {
  const starts = ts.computeLineStarts(code);
  /** @type {Anchor[]} */
  const anchors = [];
  const seen = new Set();

  for (const { generatedLine, generatedCharacter, sourceLine, sourceCharacter } of ts.decodeMappings(mappings)) {
    if (sourceLine === undefined) continue;

    // tsc repeats the name of an enum or namespace several times after its body, which would outweigh a short body.
    const place = `${sourceLine}:${sourceCharacter}`;
    const isRepeat = seen.has(place) && sourceLine < (anchors.at(-1)?.line ?? 0);
    seen.add(place);

    const offset = starts[generatedLine] + generatedCharacter;
    if (!isRepeat && canBreakAt(code, offset)) anchors.push({ offset, line: sourceLine });
  }
  return anchors;
}

/** @param {string} code @param {number} offset */
function canBreakAt(code, offset) {
  if (ENDS.includes(code[offset])) return false;

  const before = code.slice(Math.max(0, offset - CONTEXT_LEN), offset);
  const after = code.slice(offset, offset + CONTEXT_LEN);
  const isPrefix = /[\n(,;[{] *$|^ +$/.test(before) && !after.startsWith("=>");
  return !BINDS_NEXT.test(before) && (isPrefix || !BINDS_PREVIOUS.test(after));
}

/**
 * Returns the longest subsequence whose lines never decrease. tsc moves some code, such as decorators and parameter
 * properties, and that must not push all the code after it down.
 * @param {Anchor[]} anchors
 */
function longestOrderedRun(anchors) {
  /** @typedef {{ anchor: Anchor, previous: Run | undefined }} Run */
  /** For each length, the run that ends on the earliest line. @type {Run[]} */
  const runs = [];

  for (const anchor of anchors) {
    let low = 0;
    let high = runs.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (runs[middle].anchor.line <= anchor.line) low = middle + 1;
      else high = middle;
    }
    runs[low] = { anchor, previous: runs[low - 1] };
  }

  const longest = [];
  for (let run = runs.at(-1); run; run = run.previous) longest.push(run.anchor);
  return longest.reverse();
}
