// `Parts`: evaluates a room's synchronized parts, and tells the node what has changed since its last reply.
// Read next: shadow.js.
//
// Invariant: a `Sent` describes the value that the node holds for this part. If in doubt, it's dropped, and the next
// reply has the whole part.

import { received } from "../../testing/view.js";
import { beginReply, endReply, writeChanges, writeFailure, writeSame } from "./cells.js";
import { hasChanged, refresh, TooDeep } from "./shadow.js";

/**
 * @typedef {object} Request
 * @property {number[]} slots The clients whose private parts the node wants.
 * @property {number[]} missing The positions in the reply for which the node has no value to edit.
 * @property {number} [audits] When this number changes, each part is evaluated once despite an unchanged version.
 */

/**
 * @typedef {object} Sent
 * @property {string | undefined} version
 * @property {number} audits The request's count when the part was evaluated.
 * @property {unknown} shadow `undefined` if there was no space for it.
 * @property {number} bytes About the shadow's memory.
 */

/** Stands for the shared parts. Clients' slots start at 1. */
const SHARED = 0;
const NO_SPACE = "a part syncs slowly, because the copies of all rooms' parts fill a tenth of the heap: give Node more memory";

/** The memory of all rooms' shadows. ../usage.js sets the limit. A part that would exceed it has none, and is sent whole. */
export const shadowMemory = { bytes: 0, bytesMax: 0 };

export class Parts {
  /** By slot, and then by the part's index. @type {Map<number, (Sent | undefined)[]>} */
  #sent = new Map();
  #audits = 0;
  #hasLackedSpace = false;
  #runner;
  #warn;

  /** @param {import("../../runner.js").Runner} runner @param {(text: string) => void} warn */
  constructor(runner, warn) {
    this.#runner = runner;
    this.#warn = warn;
  }

  /**
   * Returns the shared parts, followed by the private ones for each slot. The next call reuses the bytes.
   * @param {Request} request
   */
  encode({ slots, missing, audits = 0 }) {
    this.#audits = audits;

    const { sharedCount, partCount } = this.#runner;
    for (const position of missing) {
      const offset = position - sharedCount;
      const privateCount = partCount - sharedCount;
      if (offset < 0) this.#take(SHARED, position);
      else this.#take(slots[Math.floor(offset / privateCount)], sharedCount + (offset % privateCount));
    }

    beginReply(sharedCount + slots.length * (partCount - sharedCount));
    this.#writeParts(SHARED, 0, sharedCount);
    for (const slot of slots) this.#writeParts(slot, sharedCount, partCount);
    return endReply();
  }

  /** Drops a client's shadows. @param {number} slot */
  forget(slot) {
    for (const sent of this.#sent.get(slot) ?? []) shadowMemory.bytes -= sent?.bytes ?? 0;
    this.#sent.delete(slot);
  }

  forgetAll() {
    for (const slot of this.#sent.keys()) this.forget(slot);
  }

  /** @param {number} slot @param {number} from @param {number} to */
  #writeParts(slot, from, to) {
    const all = this.#sent.get(slot) ?? [];
    this.#sent.set(slot, all);

    const runner = this.#runner;
    const client = slot === SHARED ? undefined : slot;
    for (let index = from; index < to; index++) {
      try {
        const sent = this.#writePart(this.#take(slot, index), index, client);
        all[index] = sent;
        shadowMemory.bytes += sent.bytes;
      } catch (error) {
        runner.announce(error, "sync", client);
        const { place, text } = runner.explain(error);
        writeFailure(`${place}: ${text}`);
      }
    }
  }

  /** Removes what was sent for a part, and returns it. @param {number} slot @param {number} index */
  #take(slot, index) {
    const all = this.#sent.get(slot) ?? [];
    const sent = all[index];
    all[index] = undefined;
    shadowMemory.bytes -= sent?.bytes ?? 0;
    return sent;
  }

  /** @param {Sent | undefined} last @param {number} index @param {number} [slot] @returns {Sent} */
  #writePart(last, index, slot) {
    const runner = this.#runner;
    const version = runner.versionOf(index, slot);
    const audits = this.#audits;
    const hasSameVersion = version !== undefined && version === last?.version;
    if (hasSameVersion && last.audits === audits) {
      writeSame();
      return last;
    }

    const { root, bytes } = refreshPart(last?.shadow, runner.part(index, slot));
    const isEdited = hasChanged(last?.shadow, root);
    // Without a shadow, every value counts as edited.
    if (isEdited && hasSameVersion && last.shadow !== undefined) runner.warnOfMissedEdit(index);
    if (isEdited) writeChanges(root, runner.optionsOf(index).precision);
    else writeSame();

    if (shadowMemory.bytes + bytes <= shadowMemory.bytesMax) return { version, audits, shadow: root, bytes };

    if (!this.#hasLackedSpace) this.#warn(NO_SPACE);
    this.#hasLackedSpace = true;
    return { version, audits, shadow: undefined, bytes: 0 };
  }
}

/** @param {unknown} shadow @param {unknown} value */
function refreshPart(shadow, value) {
  try {
    return refresh(shadow, value);
  } catch (error) {
    // This slower walk keeps a path, so its error says where the cycle is.
    if (error instanceof TooDeep) received(value, "value");
    throw error;
  }
}
