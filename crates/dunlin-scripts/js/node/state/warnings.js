// Finds counters in module variables, which a move resets. A cache or a metric looks the same, so these are only warnings.

import { readFileSync } from "node:fs";
import { relative, sep } from "node:path";

/** A top-level variable that starts as a number. Pools and caches are objects, so they don't match. */
const NUMERIC_VARIABLE = /^(?:export +)?(?:let|var) +([\w$]+)(?: *: *\w+)? *= *-?\.?\d/gm;
const COMMENT = /^[ \t]*\/\*[^]*?\*\/|(?<!\S)\/\/.*/gm;

/** Returns a warning for each counter in the project's own files. @param {Iterable<string>} paths */
export function counterWarnings(paths) {
  const warnings = [];
  for (const path of paths) {
    if (path.split(sep).includes("node_modules")) continue;

    for (const { name, line } of countersIn(readSource(path))) {
      const place = `${relative(".", path)}:${line}`;
      warnings.push(`${place}: \`${name}\` is shared by all rooms, and starts over after a move: put it in \`state\``);
    }
  }
  return warnings;
}

/** @param {string} path */
function readSource(path) {
  try {
    return readFileSync(path, "utf8");
  } catch {
    // A loader can invent a path, and an editor can be replacing the file.
    return "";
  }
}

/** @param {string} source */
function* countersIn(source) {
  const code = source.replace(COMMENT, (comment) => comment.replace(/.+/g, ""));

  for (const { 1: name, index } of code.matchAll(NUMERIC_VARIABLE)) {
    const variable = String.raw`(?<![\w$.#])${name.replaceAll("$", "[$]")}(?![\w$.])`;
    const changes = [
      String.raw`(\+\+|--)${variable}`,
      String.raw`${variable} *(\+\+|--|([-+*/%^|&]|\*\*|<<|>>>?)=)`,
      // An assignment at the start of a line only initializes the module.
      String.raw`(^[ \t]+|(=>|[({;)]|return) *)${variable} *=(?![=>])`,
    ];
    if (new RegExp(changes.join("|"), "m").test(code)) yield { name, line: code.slice(0, index).split("\n").length };
  }
}
