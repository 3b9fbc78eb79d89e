// `synced`: gives a synchronized part a version or a precision. Both engines use this file.

import { unknownOption } from "./foreign.js";

/**
 * @typedef {"float32" | number} Precision
 * @typedef {{ version?: Function, precision?: Precision }} PartOptions
 */

/** Registered, because a preload may call `synced` from its own copy of this file. */
const OPTIONS = Symbol.for("dunlin.synced");
const STEP_MIN = 1e-9;
/** Below this many steps, a 32-bit float is off by at most a quarter of a step. */
const FLOAT32_STEPS_MAX = 2 ** 22;

/** @param {Function} read @param {PartOptions} options */
export function synced(read, options) {
  const problem = unknownOption("synced", options, ["version", "precision"]);
  if (problem) throw new TypeError(problem);

  const { version, precision } = options ?? {};
  if (typeof read !== "function") throw new TypeError("`synced` needs a function that returns the part");
  if (version !== undefined && typeof version !== "function") {
    throw new TypeError("the `version` of `synced` must be a function, such as `() => this.state.edits`");
  }
  if (precision !== undefined && !isPrecision(precision)) {
    throw new RangeError(`the \`precision\` of \`synced\` must be "float32", or a step from ${STEP_MIN} to 1`);
  }

  /** @this {unknown} @param {unknown} client */
  function part(client) {
    return read.call(this, client);
  }
  return Object.assign(part, { [OPTIONS]: { version, precision } });
}

/** @param {unknown} value */
const isPrecision = (value) => value === "float32" || (typeof value === "number" && value >= STEP_MIN && value <= 1);

/** @param {Function} part An entry of `sync` or `syncPrivate`. @returns {PartOptions} */
export const optionsOf = (part) => Reflect.get(part, OPTIONS) ?? {};

/** Returns a version as a text. A mutated object or a forgotten `return` would freeze the part. @param {unknown} version */
export function versionText(version) {
  const isValid = version === null || (["number", "bigint", "string", "boolean"].includes(typeof version) && !Number.isNaN(version));
  if (isValid) return `${typeof version} ${version}`;

  const found = Object(version) === version ? "an object" : String(version);
  throw new TypeError(`the \`version\` of \`synced\` returned ${found}, instead of a number or a string`);
}

/** Rounds a number that has a fraction. src/quickjs/precision.rs does the same. @param {number} value @param {Precision} precision */
export function rounded(value, precision) {
  if (precision === "float32") return value;

  const stepsPerUnit = 1 / precision;
  return Math.floor(value * stepsPerUnit + 0.5) / stepsPerUnit;
}

/** Whether 32 bits are enough for a rounded number that has a fraction. @param {number} value @param {Precision} precision */
export const fitsFloat32 = (value, precision) => precision === "float32" || Math.abs(value) < precision * FLOAT32_STEPS_MAX;
