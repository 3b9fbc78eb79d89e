// Stops the save or load of a large state before it fills the heap, which would end all rooms of the process.
//
// Both need a multiple of the state's own memory for a while. Invariant: a small state never fails, even in a full heap.

/** Work on less than this part of the heap fits into the margin that V8 has above `bytesMax`. */
const SMALL_HEAP_PARTS = 128;

/** Only a process that runs a node's rooms sets these. */
export const heap = {
  bytesMax: Infinity,
  /** Whether this many further bytes fit, once the garbage is gone. @type {(bytes: number) => boolean} */
  hasSpaceFor: () => true,
};

export class OutOfSpace extends RangeError {
  constructor() {
    super("the Node process has too little memory left for a state of this size: shrink it, or raise `--max-old-space-size`");
  }
}

/** Call this between two slices. @param {number} len The length of the state's text so far. */
export function checkSpace(len) {
  if (len > heap.bytesMax / SMALL_HEAP_PARTS && !heap.hasSpaceFor(0)) throw new OutOfSpace();
}

/** Call this before copying a collection. @param {number} count The items of the copy. */
export function checkSpaceForCopy(count) {
  // An item takes 8 bytes, and a growing array briefly exists twice.
  const bytes = 16 * count;
  if (bytes > heap.bytesMax / SMALL_HEAP_PARTS && !heap.hasSpaceFor(bytes)) throw new OutOfSpace();
}
