// `JsonReader`: parses a JSON text that arrives in pieces, because `JSON.parse` can't be paused.
//
// It only finds the objects, arrays and strings that span pieces, and assembles them. `JSON.parse` reads all that
// lies within one piece. Following the nesting costs twice as much as parsing, so in a long collection it guesses where
// a piece's last member begins, and lets `JSON.parse` confirm that.
//
// Invariants: any split gives the same data, and nothing recurses.

const QUOTE = 0x22;
const COMMA = 0x2c;
const BACKSLASH = 0x5c;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;
const UNICODE_ESCAPE = 0x75;
const LEADING_COMMA = /^\s*,\s*\S/;
/** A comma, with the start of the next member as far as its siblings are likely to share it. */
const SEPARATOR = /,(?:\{"[^"]{0,32}"|["[])?/y;
/** Longer pieces are split, because a collection counts as long only once it has lasted through a whole one. */
const PIECE_LEN = 32 << 10;

/**
 * @typedef {object} Level A value that has begun, and hasn't ended yet.
 * @property {number} closer The character that ends it.
 * @property {number} start Where its unparsed content begins in the current text.
 * @property {number} end Where its last complete member ends. It is below `start` if there is none.
 * @property {any} value Its parsed content, once it spans pieces.
 * @property {boolean} hasMembers Whether any were parsed, so that the next one needs a comma.
 * @property {string} key In an object, the key of the next level.
 */

/** @param {number} closer @param {number} start @returns {Level} */
const newLevel = (closer, start) => ({ closer, start, end: -1, value: undefined, hasMembers: false, key: "" });

export class JsonReader {
  /** The length of the pieces so far. */
  len = 0;
  /** The first level is an array around the whole text. @type {Level[]} */
  #levels = [{ ...newLevel(-1, 0), value: [] }];
  /** The end of the last piece, from the member that it has cut. */
  #rest = "";
  /** The innermost level that has lasted through the last piece, until this one's guess. @type {Level | undefined} */
  #longLevel;

  /** @param {string} piece */
  write(piece) {
    this.len += piece.length;
    for (let at = 0; at < piece.length; ) {
      // The rest is scanned again, so a very long key needs growing pieces.
      const end = at + Math.max(PIECE_LEN, this.#rest.length);
      // V8 reads the result of `join` faster than that of `+`.
      const text = [this.#rest, piece.slice(at, end)].join("");
      this.#scan(text);
      this.#parseOpenLevels(text);
      at = end;
    }
  }

  /** Reads the last piece, and returns the value. @param {string} piece @returns {any} */
  end(piece) {
    if (this.len === 0) {
      this.len = piece.length;
      return JSON.parse(piece);
    }

    this.write(piece);
    const [root] = this.#levels;
    if (this.#levels.length > 1) throw new SyntaxError("the JSON text ends within a value");
    addContent(root, this.#rest);
    if (root.value.length !== 1) throw new SyntaxError("the JSON text must have one value");
    return root.value[0];
  }

  /** Follows the nesting, and completes the levels of earlier pieces that end in this one. @param {string} text */
  #scan(text) {
    const levels = this.#levels;
    let at = levels[levels.length - 1].closer === QUOTE ? this.#scanString(text, 0) : 0;

    while (at < text.length) {
      const code = text.charCodeAt(at++);
      if (code === QUOTE) {
        levels.push(newLevel(QUOTE, at));
        at = this.#scanString(text, at);
      } else if (code === COMMA) {
        const level = levels[levels.length - 1];
        if (level === this.#longLevel) at = this.#skipMembers(level, text, at - 1) + 1;
        level.end = at - 1;
      } else if (code === OPEN_ARRAY || code === OPEN_OBJECT) {
        levels.push(newLevel(code === OPEN_ARRAY ? CLOSE_ARRAY : CLOSE_OBJECT, at));
      } else if (code === CLOSE_ARRAY || code === CLOSE_OBJECT) {
        this.#close(text, at - 1);
      }
    }
  }

  /**
   * Parses a level's members up to the last comma that looks like this one. Returns the position of that comma, or of
   * this one if the guess was wrong.
   * @param {Level} level
   * @param {string} text
   * @param {number} commaAt
   */
  #skipMembers(level, text, commaAt) {
    this.#longLevel = undefined;
    const lastAt = lastSimilarComma(text, commaAt);
    if (lastAt === commaAt) return commaAt;

    try {
      addContent(level, text.slice(level.start, lastAt));
    } catch {
      // That comma is within a string or another level. If the text is invalid, the scan finds that too.
      return commaAt;
    }
    level.start = lastAt;
    return lastAt;
  }

  /** Returns the position after the innermost level, which is a string. @param {string} text @param {number} from */
  #scanString(text, from) {
    let at = from;
    let end = from;
    while (at < text.length) {
      const code = text.charCodeAt(at);
      if (code === QUOTE) {
        this.#close(text, at);
        return at + 1;
      }

      if (code === BACKSLASH) at += text.charCodeAt(at + 1) === UNICODE_ESCAPE ? 6 : 2;
      else at++;
      // An escape that the piece has cut waits for the next one.
      if (at <= text.length) end = at;
    }

    this.#levels[this.#levels.length - 1].end = end;
    return text.length;
  }

  /** @param {string} text @param {number} at The position of the closing character. */
  #close(text, at) {
    const level = this.#levels.pop();
    if (level?.closer !== text.charCodeAt(at)) throw new SyntaxError(`the JSON text has an unexpected ${text[at]}`);
    // One that began in this piece is parsed with its parent's other members.
    if (level.value === undefined) return;

    addContent(level, text.slice(level.start, at));
    const parent = this.#levels[this.#levels.length - 1];
    if (parent.closer === CLOSE_OBJECT) parent.value[parent.key] = level.value;
    else parent.value.push(level.value);
    parent.hasMembers = true;
    parent.start = at + 1;
    parent.end = -1;
  }

  /** Parses the complete members of the levels that continue in the next piece. @param {string} text */
  #parseOpenLevels(text) {
    const levels = this.#levels;
    if (endsInKey(levels, text)) levels.pop();

    const first = levels.findLastIndex((level) => level.value !== undefined);
    this.#longLevel = levels[first];
    for (let depth = first; depth < levels.length; depth++) {
      const level = levels[depth];
      level.value ??= emptyValue(level.closer);
      if (level.end >= level.start) {
        addContent(level, text.slice(level.start, level.end));
        level.start = level.end;
      }

      const child = levels[depth + 1];
      // A stand-in completes the member that the child belongs to.
      if (child) [level.key] = Object.keys(parseMembers(level, `${text.slice(level.start, child.start - 1)}null`));
    }

    const innermost = levels[levels.length - 1];
    this.#rest = text.slice(innermost.start);
    innermost.start = 0;
    innermost.end = -1;
  }
}

/** Returns the position of the last comma that has the same neighbors as this one. @param {string} text @param {number} commaAt */
function lastSimilarComma(text, commaAt) {
  SEPARATOR.lastIndex = commaAt;
  const separator = SEPARATOR.exec(text)?.[0];
  const closer = commaAt > 0 && '"]}'.includes(text[commaAt - 1]) ? text[commaAt - 1] : "";
  return text.lastIndexOf(`${closer}${separator}`) + closer.length;
}

/** Whether the innermost level is a field's name, which is only parsed as a whole. @param {Level[]} levels @param {string} text */
function endsInKey(levels, text) {
  const { closer, start, value } = levels[levels.length - 1];
  if (closer !== QUOTE || value !== undefined || levels[levels.length - 2].closer !== CLOSE_OBJECT) return false;
  return !text.slice(0, start - 1).trimEnd().endsWith(":");
}

/** An object has no prototype, so that `__proto__` is an ordinary key. @param {number} closer */
function emptyValue(closer) {
  if (closer === QUOTE) return "";
  return closer === CLOSE_OBJECT ? Object.create(null) : [];
}

/** @param {Level} level @param {string} content Whole characters of a string, or else whole members. */
function addContent(level, content) {
  if (level.closer === QUOTE) {
    level.value += JSON.parse(`"${content}"`);
    return;
  }

  if (content.trim() === "") return;

  const members = parseMembers(level, content);
  level.hasMembers = true;
  if (level.closer === CLOSE_OBJECT) {
    Object.assign(level.value, members);
  } else {
    for (const item of members) level.value.push(item);
  }
}

/** Returns an object or an array. @param {Level} level @param {string} content @returns {any} */
function parseMembers({ closer, hasMembers }, content) {
  if (hasMembers && !LEADING_COMMA.test(content)) throw new SyntaxError("the JSON text has a missing or extra comma");

  const members = hasMembers ? content.slice(content.indexOf(",") + 1) : content;
  return JSON.parse(closer === CLOSE_OBJECT ? `{${members}}` : `[${members}]`);
}
