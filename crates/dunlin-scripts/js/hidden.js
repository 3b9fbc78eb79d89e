// Finds the data that reflection doesn't show of a room, and that a move would reset: `#private` fields and closures.
// It reads the classes' source text, so both engines use this file.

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
 * Returns the names of a room's fields whose function was made outside its class.
 * @param {object} room
 * @param {Function} Base
 * @param {(value: Function) => boolean} isConstant
 */
export function closures(room, Base, isConstant) {
  const source = sourcesOf(room, Base).join("\n");
  // A bound method shows as native code.
  const isForeign = (/** @type {string} */ code) => !source.includes(code) && !code.includes("[native code]");

  const fields = Object.entries(Object.getOwnPropertyDescriptors(room));
  const found = fields.filter(([, { value }]) => typeof value === "function" && !isConstant(value) && isForeign(sourceOf(value)));
  return found.map(([name]) => name);
}

/** Returns the tokens of a class's body. Only the opening bracket remains of anything nested. @param {string} source */
function memberTokens(source) {
  const tokens = [];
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
    if (BLANK.test(token)) continue;

    if (open.length === 1 && open[0] === "{") tokens.push(token);
    if (")]}".includes(token[0])) open.pop();
    if (token.endsWith("${")) open.push("${");
    else if ("([{".includes(token[0])) open.push(token);
    previous = token;
  }
  return tokens;
}
