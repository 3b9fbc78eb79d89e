// The numbers and limits of the format of `$patch`.
import { DunlinError } from "../../dunlin.js";

export const TAG = { null: 0, false: 1, true: 2, int: 3, f32: 4, f64: 5, text: 6, list: 7, object: 8, uint: 9 };
export const OP = { set: 0, edit: 1, remove: 2, insert: 3, f32: 4, f64: 5, add: 6, append: 7 };
export const KEY = { newName: 0, name: 1, integer: 2 };
export const OP_CODE_MASK = 7;
export const OP_LAST = 8;

// Protocol limits.
export const PUSH_LENGTH_MAX = 512 << 10;
export const DEPTH_MAX = 64;
/** Size limit for the whole value: 1 per item, plus the lengths of strings, keys and part names. */
export const SIZE_MAX = 8 << 20;
export const REPEATED_NAME_LENGTH_MAX = 64;
/** Bound on the integers that the `add` operation changes. */
export const ADDEND_MAX = 2 ** 50;

/** @param {string} cause */
export function malformed(cause) {
  return new DunlinError("protocol", `malformed push of $patch: ${cause}`);
}
