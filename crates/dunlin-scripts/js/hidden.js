// Finds the data that reflection doesn't show of a room, and that a move would reset: `#private` fields and closures.
// It reads the classes' source text, so both engines use this file.

import { TABLES } from "./foreign.js";

const TOKEN = /\/\/.*|\/\*[^]*?\*\/|"(?:\\[^]|[^"\\])*"|'(?:\\[^]|[^'\\])*'|\s+|[#\w$\u0080-\uffff]+|[^]/y;
/** From the start of a template or the end of a placeholder, to the end or the next placeholder. */
const TEMPLATE_TEXT = /[`}](?:\\[^]|[^\\`$]|\$(?!\{))*(?:`|\$\{)/y;
const REGULAR_EXPRESSION = /\/(?![/*])(?:\\.|\[(?:\\.|[^\]\\\n])*\]|[^/\\\n[])+\//y;
/** After such a token, a slash divides. */
const OPERAND = /^(?!(?:return|typeof|case)$)[^]*[\w$)\]"'`]$/;
const BLANK = /^(?:\s|\/[/*])/;
/** The tokens after the name of a method, or of a field with a function that is written in place or bound. */
const FUNCTION = /^(?:\(|= (?:async )?(?:function |\S+ = >|this \. \S+ \. bind \())/;
const FUNCTION_TOKENS_MAX = 8;
const BLANK_OR_LITERAL = /^(?:\s|["'`]|[/}][^])/;
/** Matches `++n`, `n++`, `n += 1` and `n = n * 3`, and captures the variable. */
const UPDATE =
  /(?:\+\+|--)([\w$]+)(?![\w$.[(])|(?<![\w$.#])([\w$]+)\s*(?:\+\+|--|(?:[-+*/%^|&]|\*\*|<<|>>>?)=|=[\s(]*\2\s*[-+*/%^])/g;
/** Matches `last = x`, `seen.add(x)` and `scores[id] = 1`, and captures the variable. */
const CHANGE =
  /(?<![\w$.#])(?!this\b)([\w$]+)(?:\s*(?:\?\?|\|\|)?=(?![=>])|\.(?:push|pop|shift|unshift|splice|add|set|delete|clear)\(|(?:\.[\w$]+|\[[^\]]*\])+\s*(?:\+\+|--|[-+*/]?=(?![=>])))/g;

/** @param {Function} code */
const sourceOf = (code) => Function.prototype.toString.call(code);

/** Returns the source of a room's class and of its bases. @param {object} room @param {Function} Base The class `Room`. */
function sourcesOf(room, Base) {
  const sources = [];
  for (let Class = room.constructor; Class.prototype instanceof Base; Class = Object.getPrototypeOf(Class)) {
    sources.push(sourceOf(Class));
  }
  return sources;
}

/** Returns the names of a room's `#private` fields that aren't functions. @param {object} room @param {Function} Base */
export function privateData(room, Base) {
  const names = [];
  for (const source of sourcesOf(room, Base).filter((text) => text.includes(".#"))) {
    const tokens = memberTokens(source);

    for (const [index, token] of tokens.entries()) {
      const following = tokens.slice(index + 1, index + 1 + FUNCTION_TOKENS_MAX);
      const isMember = token.startsWith("#") && ![".", "static"].includes(tokens[index - 1]) && following[0] !== "in";
      if (isMember && !FUNCTION.test(following.join(" "))) names.push(token);
    }
  }
  return names;
}

/**
 * Returns the names of a room's fields whose function was made outside its class, and of the fields and table entries
 * whose function counts in a variable that it has captured, or changes any that its class declares.
 * @param {any} room
 * @param {Function} Base
 * @param {(value: Function) => boolean} isConstant
 */
export function closures(room, Base, isConstant) {
  const source = sourcesOf(room, Base).join("\n");
  // A class's own function may also count in a module's variable, which belongs to the process.
  const counts = (/** @type {string} */ code) =>
    capturedCounters(code).some((name) => isForeign(source, code) || declares(source, name));
  // Any other change in a foreign function is likely to fill a cache.
  const changes = (/** @type {string} */ code) =>
    source.includes(code) && undeclared(code, CHANGE).some((name) => declaresAround(source, code, name));
  const keepsData = (/** @type {Function} */ value) => counts(sourceOf(value)) || changes(sourceOf(value));

  const names = [];
  for (const [field, value] of functionFields(room, isConstant)) {
    if (isForeign(source, sourceOf(value)) || keepsData(value)) names.push(field);
  }

  // Handlers are often imported or wrapped, so being foreign proves nothing here.
  for (const [entry, handler] of tableEntries(room)) {
    if (keepsData(handler)) names.push(entry);
  }
  return names;
}

/**
 * Returns those of the `closures` that can't be a cache or a wrapper's metric: they count in a variable
 * that their class declares around them, or they are a field that counts in any captured variable.
 * @param {any} room
 * @param {Function} Base
 * @param {(value: Function) => boolean} isConstant
 */
export function countingClosures(room, Base, isConstant) {
  const source = sourcesOf(room, Base).join("\n");
  const countsInClass = (/** @type {string} */ code) =>
    source.includes(code) && capturedCounters(code).some((name) => declaresAround(source, code, name));
  const countsOutside = (/** @type {string} */ code) => isForeign(source, code) && capturedCounters(code).length > 0;

  const names = [];
  for (const [field, value] of functionFields(room, isConstant)) {
    if (countsInClass(sourceOf(value)) || countsOutside(sourceOf(value))) names.push(field);
  }
  for (const [entry, handler] of tableEntries(room)) {
    if (countsInClass(sourceOf(handler))) names.push(entry);
  }
  return names;
}

/** A bound method shows as native code. @param {string} source The class's. @param {string} code The function's. */
const isForeign = (source, code) => !source.includes(code) && !code.includes("[native code]");

/** @param {object} room @param {(value: Function) => boolean} isConstant @returns {Generator<[string, Function]>} */
function* functionFields(room, isConstant) {
  for (const [field, { value }] of Object.entries(Object.getOwnPropertyDescriptors(room))) {
    if (typeof value === "function" && !isConstant(value)) yield [field, value];
  }
}

/** @param {any} room @returns {Generator<[string, Function]>} */
function* tableEntries(room) {
  for (const table of TABLES) {
    for (const [entry, handler] of Object.entries(room[table] ?? {})) yield [`${table}.${entry}`, handler];
  }
}

/** Returns the variables that a function updates arithmetically, but doesn't declare. @param {string} source */
function capturedCounters(source) {
  // Tokens are slow on QuickJS, and only needed to rule out a match in a comment or a string.
  if (undeclared(source, UPDATE).length === 0) return [];

  let code = "";
  for (const { token } of tokensOf(source)) code += BLANK_OR_LITERAL.test(token) ? " " : token;
  return undeclared(code, UPDATE);
}

/** @param {string} code @param {RegExp} pattern */
function undeclared(code, pattern) {
  const updated = new Set(Array.from(code.matchAll(pattern), ([, prefixed, other]) => prefixed ?? other));
  return [...updated].filter((name) => !declares(code, name));
}

/** Whether any scope declares this variable or parameter. @param {string} code @param {string} name */
function declares(code, name) {
  const word = wordPattern(name);
  const forms = [
    String.raw`\b(?:let|var)\b(?:[^;]*[,{[:])?\s*${word}`,
    String.raw`${word}\s*=>`,
    String.raw`(?<!\b(?:if|for|while|switch)\s*)\([^()]*${word}[^()]*\)\s*(?:=>|\{)`,
  ];
  return new RegExp(forms.join("|")).test(code);
}

/**
 * Whether a block of a class that contains a function declares this variable before it.
 * @param {string} source The class's.
 * @param {string} code The function's.
 * @param {string} name
 */
function declaresAround(source, code, name) {
  const declaration = new RegExp(String.raw`\b(?:let|var|const)\s+${wordPattern(name)}`);
  if (declaration.test(code) || !declaration.test(source)) return false;

  /** The text of each open block, without the blocks that have ended. */
  const blocks = [""];
  for (const { token } of tokensOf(source.slice(0, source.indexOf(code)))) {
    if (token === "{") blocks.push("");
    else if (token === "}" && blocks.length > 1) blocks.pop();
    else blocks[blocks.length - 1] += BLANK_OR_LITERAL.test(token) ? " " : token;
  }
  return blocks.some((text) => declaration.test(text));
}

/** @param {string} name */
const wordPattern = (name) => String.raw`(?<![\w$])${name.replaceAll("$", "[$]")}(?![\w$])`;

/** Returns the tokens of a class's body. Only the opening bracket remains of anything nested. @param {string} source */
function memberTokens(source) {
  return Array.from(tokensOf(source)).filter(({ isMember }) => isMember).map(({ token }) => token);
}

/** Yields all tokens and blanks. A member's tokens are directly in the outermost braces. @param {string} source */
function* tokensOf(source) {
  /** The brackets and placeholders that are open. @type {string[]} */
  const open = [];
  let previous = "";
  let at = 0;

  /** @param {RegExp} pattern */
  function match(pattern) {
    pattern.lastIndex = at;
    return pattern.exec(source)?.[0];
  }

  while (at < source.length) {
    const isTemplate = source[at] === "`" || (source[at] === "}" && open.at(-1) === "${");
    const mayBeExpression = source[at] === "/" && !OPERAND.test(previous);
    const token = (isTemplate && match(TEMPLATE_TEXT)) || (mayBeExpression && match(REGULAR_EXPRESSION)) || match(TOKEN) || " ";
    at += token.length;

    const isBlank = BLANK.test(token);
    yield { token, isMember: !isBlank && open.length === 1 && open[0] === "{" };
    if (isBlank) continue;

    if (")]}".includes(token[0])) open.pop();
    if (token.endsWith("${")) open.push("${");
    else if ("([{".includes(token[0])) open.push(token);
    previous = token;
  }
}
