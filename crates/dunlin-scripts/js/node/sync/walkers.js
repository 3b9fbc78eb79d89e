// Compiles a function that compares the entities of one shape with their shadows. V8 specializes each such function
// for its entities, which a loop over all kinds of objects doesn't allow. An unchanged entity allocates nothing.
//
// Invariant: only counts enter the code. Keys may come from clients, so they stay data.

/**
 * @typedef {import("./shadow.js").Container} Container
 * @typedef {(container: Container, index: number, value: unknown, depth: number) => boolean} Visit Returns whether
 *   the value has changed.
 */

/**
 * Updates and marks an entity's shadow, and visits the fields that hold objects or other types than before. Returns
 * the length of the texts that it hasn't visited, or `MISFIT` if the object has other keys, another prototype or a
 * `toJSON`. The shadow is untouched in that case.
 * @typedef {(object: object, container: Container, depth: number) => number} Walker
 */

export const MISFIT = -1;
/** An entity with at most this many fields marks them as the bits of a small integer. */
const BITS_MAX = 30;

let compiledCount = 0;

/** @param {unknown[]} keys @param {Visit} visit @returns {Walker | undefined} */
export function compileWalker(keys, visit) {
  try {
    return new Function("keys", "visit", codeOf(keys.length))(keys, visit);
  } catch (error) {
    // The flag `--disallow-code-generation-from-strings` only costs speed.
    if (error instanceof EvalError) return undefined;
    throw error;
  }
}

/**
 * Comparing the keys costs as much as all the rest. A new key changes their count or the last one, and a removed one
 * reads as `undefined`, so only an entity that differs has all of them compared.
 * @param {number} count The shape's keys.
 */
function codeOf(count) {
  const each = (/** @type {(index: number) => string} */ code) => Array.from({ length: count }, (_, index) => code(index));
  const mark = (/** @type {number} */ index) => (count <= BITS_MAX ? `bits |= ${1 << index}` : `container.markChanged(${index})`);

  // V8 would share what it learns among functions with the same text, so each has its number.
  return `// ${++compiledCount}
    const [${each((index) => `key${index}`)}] = keys;
    return (object, container, depth) => {
      if (object.toJSON !== undefined || Object.getPrototypeOf(object) !== container.prototype) return ${MISFIT};

      let count = 0;
      let lastKey;
      for (lastKey in object) count++;
      if (count !== ${count} || lastKey !== key${count - 1}) return ${MISFIT};

      const { values } = container;
      ${each((index) => `const value${index} = object[key${index}];`).join("\n")}
      if (${each(isSameCode).join(" && ")}) return ${each(textLenCode).join(" + ")};

      count = 0;
      for (const key in object) {
        if (key !== keys[count++] || !Object.prototype.hasOwnProperty.call(object, key)) return ${MISFIT};
      }

      let bits = 0;
      let textLen = 0;
      ${each((index) => updateCode(index, mark(index))).join("\n")}
      if (bits !== 0) container.edit = bits;
      return textLen;
    };`;
}

/** A comparison that has only seen numbers needn't box them. @param {number} index */
const isSameCode = (index) =>
  `(typeof value${index} === "number" ? value${index} === values[${index}] : value${index} === values[${index}] && value${index} !== undefined)`;

/** @param {number} index */
const textLenCode = (index) => `(typeof value${index} === "string" ? value${index}.length : 0)`;

/** NaN differs from itself, so it takes the general path. @param {number} index @param {string} mark */
const updateCode = (index, mark) => `
  if (${isSameCode(index)}) {
    textLen += ${textLenCode(index)};
  } else if (typeof value${index} === "number" && value${index} === value${index}) {
    values[${index}] = value${index};
    ${mark};
  } else if (visit(container, ${index}, value${index}, depth)) {
    ${mark};
  }`;
