// Compiles a function that compares the entities of one shape with their shadows. V8 specializes each such function
// for its entities, which a loop over all kinds of objects doesn't allow.
//
// Invariant: only counts enter the code. Keys may come from clients, so they stay data.

/**
 * @typedef {import("./shadow.js").Container} Container
 * @typedef {(container: Container, index: number, value: unknown, depth: number) => void} Visit
 */

/**
 * Reads each field once, and visits all but the unchanged numbers. Returns false without reading any if the object has
 * other keys, another prototype or a `toJSON`.
 * @typedef {(object: object, container: Container, depth: number) => boolean} Walker
 */

let compiledCount = 0;

/** @param {unknown[]} keys @param {Visit} visit @returns {Walker | undefined} */
export function compileWalker(keys, visit) {
  const fields = keys.map(
    (_, index) => `
      const value${index} = object[key${index}];
      if (typeof value${index} !== "number" || value${index} !== values[${index}]) visit(container, ${index}, value${index}, depth);`,
  );
  // V8 would share what it learns among functions with the same text, so each has its number.
  const code = `// ${++compiledCount}
    const [${keys.map((_, index) => `key${index}`)}] = keys;
    return (object, container, depth) => {
      if (object.toJSON !== undefined || Object.getPrototypeOf(object) !== container.prototype) return false;

      let index = 0;
      for (const key in object) {
        if (!Object.prototype.hasOwnProperty.call(object, key)) break;
        if (index === ${keys.length} || key !== keys[index++]) return false;
      }
      if (index !== ${keys.length}) return false;

      const { values } = container;
      ${fields.join("")}
      return true;
    };`;

  try {
    return new Function("keys", "visit", code)(keys, visit);
  } catch (error) {
    // The flag `--disallow-code-generation-from-strings` only costs speed.
    if (error instanceof EvalError) return undefined;
    throw error;
  }
}
