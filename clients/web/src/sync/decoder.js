// Decodes the operations of snapshots and patches.
import { Branch, assemble, restore, shifted, sizeOf } from "./branch.js";
import { addEntry, listEntries, shiftedEntries } from "./entries.js";
import { DEPTH_MAX, OP, OP_CODE_MASK, OP_LAST, TAG, malformed } from "./format.js";
import { SMALL_OBJECT_MAX, build, childOf } from "./values.js";

/** @import { Shift } from "./branch.js" */
/** @import { Entries } from "./entries.js" */
/** @import { Reader } from "./reader.js" */

/** Applies one push's parts to branches, and builds their new values. It never mutates an existing value. */
export class Decoder {
  /**
   * What has changed in large collections, in lists with insertions or removals, and in collections that are
   * updated in place, by their new values. In the latter, `before` is the same object, and the caller has to write
   * the entries. A list's `edited` and `shifts` are its operations, by the old indexes.
   * @type {Map<any, { before: unknown, entries: Entries, edited: any[], shifts: Shift[] }> | null}
   */
  changes = null;
  /** Old branches, for `undo`. @type {{ parent: Branch, index: number, branch: Branch | null }[]} */
  replaced = [];
  /** The keys of the last object at each depth. @type {string[][]} */
  lastKeys = [];
  /** The branch of the value that `value` has read last. @type {Branch | null} */
  branch = null;

  /**
   * @param {Reader} reader
   * @param {number} size The share of `SIZE_MAX` that is in use.
   * @param {unknown[]} inPlace
   */
  constructor(reader, size, inPlace) {
    this.reader = reader;
    this.size = size;
    this.inPlace = inPlace;
  }

  /**
   * Fills an empty root, and returns the new value.
   * @param {Branch} root
   * @param {Map<string, number>} parts
   * @param {unknown} before
   */
  snapshot(root, parts, before) {
    for (const { reader } = this; reader.offset < reader.bytes.length; ) {
      const name = reader.part();
      const code = reader.uint() - OP_LAST;
      if (parts.has(name)) throw malformed("a part occurs twice");
      if (code !== OP.set) throw malformed("invalid operation for a part");
      parts.set(name, parts.size);
      this.size += name.length;
      root.keys?.push(name);
      root.values.push(this.value(childOf(before, name), 0));
      root.branches.push(this.branch);
    }
    return assemble(root, before);
  }

  /**
   * @param {Branch} root
   * @param {Map<string, number>} parts
   * @param {unknown} before
   */
  patch(root, parts, before) {
    const seen = [];
    let isChanged = false;
    for (const { reader } = this; reader.offset < reader.bytes.length; ) {
      const index = parts.get(reader.part());
      const code = reader.uint() - OP_LAST;
      if (index === undefined) throw malformed("invalid operation for a part");
      if (seen[index]) throw malformed("a part occurs twice");
      seen[index] = true;
      if (this.change(root, index, code, 0)) isChanged = true;
    }
    return isChanged ? build(root.keys, root.values) : before;
  }

  /**
   * @param {Branch} parent
   * @param {number} index
   * @param {Branch | null} branch
   */
  replace(parent, index, branch) {
    this.replaced.push({ parent, index, branch: parent.branches[index] });
    parent.branches[index] = branch;
  }

  /**
   * Undoes a patch. A log of all writes would slow every push down, so it reads the old children back.
   * @param {Branch} root
   * @param {unknown} value The value before the patch.
   */
  undo(root, value) {
    for (const { parent, index, branch } of this.replaced) parent.branches[index] = branch;
    restore(root, value);
  }

  /**
   * Reads the operand of an operation that replaces a child, and returns whether the child has changed.
   * @param {Branch} parent
   * @param {number} index
   * @param {number} code
   * @param {number} depth Number of lists and objects around the child, within its part.
   * @returns {boolean}
   */
  change(parent, index, code, depth) {
    if (code === OP.edit && parent.branches[index] !== null) return this.edit(parent, index, depth + 1);
    const before = parent.values[index];
    if (typeof before === "number" && code !== OP.set) {
      // The most frequent case changes neither the size nor a branch.
      const number = this.reader.changed(code, before);
      parent.values[index] = number;
      // Only for zeros and NaN does `Object.is` differ from the much faster operator.
      return number ? number !== before : !Object.is(number, before);
    }
    this.size -= sizeOf(before, parent.branches[index]);
    const value = code === OP.set ? this.value(before, depth) : this.scalar(this.reader.changed(code, before));
    if (this.branch !== parent.branches[index]) this.replace(parent, index, this.branch);
    parent.values[index] = value;
    return !Object.is(value, before);
  }

  /**
   * Reads the operations for the children of a list or object, and returns whether it has changed. This loop
   * handles the common case, such as an entity that moves. It is kept apart from the long loops over
   * collections, because V8 may optimize only the loop of a function that has run one.
   * @param {Branch} parent
   * @param {number} position Its index in the parent.
   * @param {number} depth
   */
  edit(parent, position, depth) {
    const { reader } = this;
    const before = parent.values[position];
    const branch = /** @type {Branch} */ (parent.branches[position]);
    const { keys, values } = branch;
    let index = 0;
    let isChanged = false;
    const isTracked = this.isTracked(branch, before);
    while (!isTracked) {
      const op = reader.bytes[reader.offset];
      const code = op & OP_CODE_MASK;
      const isSimple = op < 0x80 && code !== OP.insert && code !== OP.remove;
      if (!isSimple || index + (op >> 4) >= values.length) break;
      reader.offset += 1;
      index += op >> 4;
      if (this.change(branch, index++, code, depth)) isChanged = true;
      if ((op & OP_LAST) === 0) continue;
      if (isChanged) parent.values[position] = build(keys, values);
      return isChanged;
    }
    return this.editRest(parent, position, depth, { index, isChanged });
  }

  /**
   * Whether `changes` records the edits of a collection.
   * @param {Branch} branch
   * @param {unknown} value
   */
  isTracked(branch, value) {
    const { inPlace } = this;
    return branch.values.length > SMALL_OBJECT_MAX || (inPlace.length > 0 && inPlace.includes(value));
  }

  /**
   * Continues `edit` with operations of any kind.
   * @param {Branch} parent
   * @param {number} position
   * @param {number} depth
   * @param {{ index: number, isChanged: boolean }} progress
   */
  editRest(parent, position, depth, { index, isChanged }) {
    const { reader } = this;
    const before = parent.values[position];
    let branch = /** @type {Branch} */ (parent.branches[position]);
    const { keys, values } = branch;
    const isTracked = this.isTracked(branch, before);
    /** @type {Entries} */
    let entries = { keys: [], values: [] };
    /** @type {Shift[]} */
    const shifts = [];
    /** @type {Set<string> | undefined} */
    let newKeys;
    // `index` is a position among the previous children. Insertions and removals are made at the end.
    for (let op = 0; (op & OP_LAST) === 0; ) {
      op = reader.uint();
      index += Math.floor(op / 16);
      const code = op & OP_CODE_MASK;
      if (index > (code === OP.insert ? values.length : values.length - 1)) throw malformed("an operation is past the last child");
      if (code === OP.insert) {
        const key = keys ? reader.key((newKeys ??= new Set())) : "";
        const value = this.value(keys ? childOf(before, key) : undefined, depth);
        this.size += key.length;
        shifts.push({ index, key, value, branch: this.branch });
        continue;
      }
      if (code === OP.remove) {
        const key = keys ? keys[index] : "";
        this.size -= key.length + sizeOf(values[index], branch.branches[index]);
        shifts.push({ index, key, value: undefined, branch: null });
      } else if (this.change(branch, index, code, depth)) {
        addEntry(entries, keys ? keys[index] : index, values[index]);
      }
      index += 1;
    }
    if (shifts.length > 0) {
      branch = shifted(branch, shifts);
      this.replace(parent, position, branch);
    }
    if (shifts.length > 0 && keys === null) {
      // `edit` records nothing, but only handles small lists.
      const edited = isTracked ? entries.keys : listEntries(before, values).keys;
      return this.shiftList(parent, position, { edited, shifts });
    }

    if (shifts.length > 0) entries = shiftedEntries(before, entries, shifts);
    if (!isChanged && entries.keys.length === 0) return false;
    const value = this.inPlace.includes(before) ? before : build(branch.keys, branch.values);
    if (isTracked) (this.changes ??= new Map()).set(value, { before, entries, edited: entries.keys, shifts: [] });
    parent.values[position] = value;
    return true;
  }

  /**
   * Builds the value of a list whose new branch has insertions or removals, and returns whether it has changed.
   * @param {Branch} parent
   * @param {number} position
   * @param {{ edited: number[], shifts: Shift[] }} operations
   */
  shiftList(parent, position, { edited, shifts }) {
    const before = parent.values[position];
    const { values } = /** @type {Branch} */ (parent.branches[position]);
    // The items may have moved to where equal ones were.
    if (values.length === before.length && values.every((item, index) => Object.is(item, before[index]))) return false;

    const isInPlace = this.inPlace.includes(before);
    const value = isInPlace ? before : build(null, values);
    const entries = isInPlace ? listEntries(before, values) : { keys: [], values: [] };
    (this.changes ??= new Map()).set(value, { before, entries, edited, shifts });
    parent.values[position] = value;
    return true;
  }

  /**
   * Reads a value, and reuses the previous value's objects wherever they are equal.
   * @param {unknown} before
   * @param {number} depth
   * @returns {unknown}
   */
  value(before, depth) {
    const { reader } = this;
    const tag = reader.byte();
    if (tag !== TAG.list && tag !== TAG.object) return this.scalar(reader.scalar(tag));
    if (depth >= DEPTH_MAX) throw malformed(`a value is nested deeper than ${DEPTH_MAX}`);
    const count = reader.uint();
    reader.need(count);
    const keys = tag === TAG.object ? new Set() : null;
    const values = [];
    const branches = [];
    for (let index = 0; index < count; index += 1) {
      const key = keys && reader.key(keys);
      this.size += key ? key.length : 0;
      values.push(this.value(childOf(before, key ?? index), depth + 1));
      branches.push(this.branch);
    }
    this.size += 1;
    // A copy has no spare capacity, which would be most of the memory of a small object.
    this.branch = new Branch(keys && this.shared(Array.from(keys), depth), values.slice(), branches.slice());
    return assemble(this.branch, before);
  }

  /**
   * Lets the entities of a collection share one list of keys, which then stays in the processor's cache.
   * @param {string[]} keys
   * @param {number} depth
   */
  shared(keys, depth) {
    const last = this.lastKeys[depth];
    const isSame = last?.length === keys.length && last.every((key, index) => key === keys[index]);
    return isSame ? last : (this.lastKeys[depth] = keys);
  }

  /** Counts a new scalar. @param {unknown} value */
  scalar(value) {
    this.size += sizeOf(value, null);
    this.branch = null;
    return value;
  }
}
