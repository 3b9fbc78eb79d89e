// The sockets to the node. Jobs arrive on one. Frames leave on the other, which blocks, so that a command can
// return its result. src/node/wire.rs defines the bytes.

import fs from "node:fs";
import net from "node:net";
import { toJson } from "../embedder.js";
import { Handler } from "../runner.js";
import { beginExchange, endExchange } from "./pulse.js";

/** The kinds of jobs that follow those of `Handler`. */
export const Kind = Object.freeze({
  CONSTRUCT: 16,
  RESTORE: 17,
  SAVE: 18,
  CHECK: 19,
  PARTS: 20,
  PLACE: 21,
  EMPTY: 22,
  CLIENT: 23,
  MEMBERS: 24,
  RELEASE: 25,
  SETTLE: 26,
  ABANDON: 27,
  DROP: 28,
  OPEN: 29,
  RESUME: 30,
  LEAVING: 31,
  SHUTDOWN: 32,
  PIECE: 33,
  CONTINUE: 34,
  HELD: 40,
});
export const Frame = Object.freeze({ REPLY: 0, FAILURE: 1, NOTICE: 2, COMMAND: 3, REQUEST: 4, CALL: 5 });

/**
 * @typedef {object} Job
 * @property {number} kind
 * @property {number} room
 * @property {number} reply The number of the reply that the node awaits, or 0 for a posted job.
 * @property {number} slot
 * @property {number} number
 * @property {number} time The room's clock, or -1 if the room isn't running.
 * @property {string} detail
 * @property {string} payload
 * @property {unknown} value The payload of a held message, which is already decoded.
 */

/** Returns a job's kind, or the kind of the job that it continues. @param {Job} job */
export const workOf = ({ kind, number }) => (kind === Kind.CONTINUE ? number : kind);

const JOB_HEAD_LEN = 36;
const FRAME_HEAD_LEN = 16;
export const FRAME_LEN_MAX = 128 << 20;
const BUFFER_LEN = 256 << 10;
/** In small calls. A read or write needs about a tenth of that stack. */
const STACK_RESERVE = 200;

const received = Buffer.allocUnsafeSlow(BUFFER_LEN);
const receivedView = new DataView(received.buffer);
/** The start of a job whose rest hasn't arrived yet, in a buffer for all of it. @type {Buffer | undefined} */
let unread;
let unreadLen = 0;

const frames = Buffer.allocUnsafeSlow(BUFFER_LEN);
let framesLen = 0;
let framesFd = -1;
/** @type {net.Socket | undefined} */
let jobsSocket;
let willFlush = false;
let isEnding = false;

/** @type {(isFatal: boolean) => void} */
let handleClose = () => {};

/**
 * @param {{ jobs: number, frames: number }} sockets
 * @param {(batch: Job[]) => void} receive
 * @param {(isFatal: boolean) => void} onClose Runs when no more jobs can come, or when frames can't be sent.
 */
export function connect(sockets, receive, onClose) {
  framesFd = sockets.frames;
  handleClose = onClose;

  const callback = (/** @type {number} */ len) => {
    const batch = unread ? continueJob(unread, len) : readJobs(received, len);

    willFlush = true;
    receive(batch);
    endBatch();
    return true;
  };
  const options = { fd: sockets.jobs, onread: { buffer: received, callback } };
  const socket = new net.Socket(options);
  socket.on("error", () => socket.destroy());
  socket.on("close", () => onClose(false));
  socket.resume();
  jobsSocket = socket;
}

/** Lets the process end by itself, although responses can still arrive. */
export function unrefSocket() {
  jobsSocket?.unref();
}

/** Adds the received bytes to the start of a job. @param {Buffer} bytes @param {number} len */
function continueJob(bytes, len) {
  const total = unreadLen + received.copy(bytes, unreadLen, 0, len);
  return readJobs(bytes, total);
}

/** Returns the complete jobs in the first `len` bytes, and keeps the rest. @param {Buffer} bytes @param {number} len */
function readJobs(bytes, len) {
  // Creating a view costs as much as reading several jobs.
  const view = bytes === received ? receivedView : new DataView(bytes.buffer, bytes.byteOffset, len);
  /** @type {Job[]} */
  const batch = [];
  let at = 0;
  while (at + JOB_HEAD_LEN <= len) {
    const detailAt = at + JOB_HEAD_LEN;
    const payloadAt = detailAt + view.getUint32(at, true);
    const end = payloadAt + view.getUint32(at + 4, true);
    if (end > len) break;

    batch.push({
      kind: view.getUint32(at + 8, true),
      room: view.getUint32(at + 12, true),
      reply: view.getUint32(at + 16, true),
      slot: view.getUint32(at + 20, true),
      number: view.getUint32(at + 24, true),
      time: view.getFloat64(at + 28, true),
      detail: bytes.toString(undefined, detailAt, payloadAt),
      payload: bytes.toString(undefined, payloadAt, end),
      value: undefined,
    });
    at = end;
  }

  keepRest(bytes, view, at, len);
  return batch;
}

/** Returns the messages in a job of the kind `HELD`. src/node/held.rs defines it. @param {Job} job */
export function heldMessages({ room, payload }) {
  const list = JSON.parse(payload);
  /** @type {Job[]} */
  const messages = [];
  for (let at = 0; at < list.length; at += 4) {
    messages.push({
      kind: Handler.MESSAGE,
      room,
      reply: 0,
      slot: list[at + 1],
      number: list[at],
      time: list[at + 2],
      detail: "",
      payload: "",
      value: list[at + 3],
    });
  }
  return messages;
}

/**
 * Keeps an incomplete job. A large one arrives in many reads, and is copied only once.
 * @param {Buffer} bytes
 * @param {DataView} view
 * @param {number} at
 * @param {number} len
 */
function keepRest(bytes, view, at, len) {
  unreadLen = len - at;
  if (unreadLen === 0) {
    unread = undefined;
    return;
  }

  const hasHead = unreadLen >= JOB_HEAD_LEN;
  const jobLen = JOB_HEAD_LEN + (hasHead ? view.getUint32(at, true) + view.getUint32(at + 4, true) : 0);
  // The read that completes the job may bring further ones.
  if (bytes === unread && at === 0 && bytes.length >= jobLen + BUFFER_LEN) return;

  unread = Buffer.allocUnsafeSlow(jobLen + BUFFER_LEN);
  bytes.copy(unread, 0, at, len);
}

/** Counts what scripts do beyond changing their state, including what clocks.js sees. */
export const effects = { count: 0 };

export function countEffect() {
  effects.count++;
}

/** Queues a frame. @param {number} kind @param {number} room @param {number} reply @param {string | Buffer} body */
export function send(kind, room, reply, body) {
  if (kind >= Frame.COMMAND) countEffect();

  const len = Buffer.byteLength(body);
  if (len > FRAME_LEN_MAX) throw new RangeError(`a value can have at most ${FRAME_LEN_MAX} bytes`);
  const total = FRAME_HEAD_LEN + len;
  if (framesLen + total > BUFFER_LEN) flush();

  const target = total > BUFFER_LEN ? Buffer.allocUnsafe(total) : frames;
  target.writeUInt32LE(len, framesLen);
  target.writeUInt32LE(kind, framesLen + 4);
  target.writeUInt32LE(room, framesLen + 8);
  target.writeUInt32LE(reply, framesLen + 12);
  if (typeof body === "string") target.write(body, framesLen + FRAME_HEAD_LEN);
  else target.set(body, framesLen + FRAME_HEAD_LEN);

  if (target === frames) framesLen += total;
  else write(target, total);
  if (isEnding) {
    flush();
  } else if (!willFlush) {
    willFlush = true;
    setImmediate(endBatch);
  }
}

/** Sends each frame at once from now on. An immediate would repeat `beforeExit`, and never run after `exit`. */
export function stopBatching() {
  isEnding = true;
  flush();
}

/** Queues a `Notice` of src/node/tenant.rs. Room 0 is the process. @param {number} room @param {unknown} notice */
export const notify = (room, notice) => send(Frame.NOTICE, room, 0, toJson(notice));

/** Queues a `Report` of src/node/reports.rs. @param {unknown} content */
export const report = (content) => notify(0, { Process: content });

/** The number of the last request. Interrupted code may leave the response to an earlier one unread. */
let lastRequest = 0;

/** Runs a command, and blocks until its result arrives. @param {number} room @param {string} command */
export function request(room, command) {
  lastRequest = (lastRequest + 1) >>> 0;
  send(Frame.REQUEST, room, lastRequest, command);
  flush();

  for (;;) {
    beginExchange();
    const head = read(8);
    const body = read(head.readUInt32LE(0));
    endExchange();
    if (head.readUInt32LE(4) !== lastRequest) continue;

    const { Ok, Err } = JSON.parse(body.toString());
    if (Err !== undefined) throw new Error(Err);
    return Ok;
  }
}

export function endBatch() {
  willFlush = false;
  flush();
}

export function flush() {
  if (framesLen > 0) write(frames, framesLen);
}

/** @param {Buffer} bytes @param {number} len */
function write(bytes, len) {
  reserveStack(STACK_RESERVE);
  beginExchange();
  framesLen = 0;
  for (let at = 0; at < len; ) at += transfer(fs.writeSync, bytes, at, len);
  endExchange();
}

/**
 * Makes runaway recursion overflow the stack here, and not in the middle of an exchange.
 * @param {number} depth
 * @returns {number}
 */
const reserveStack = (depth) => (depth === 0 ? 0 : reserveStack(depth - 1) + 1);

/** @param {number} len */
function read(len) {
  const bytes = Buffer.allocUnsafe(len);
  for (let at = 0; at < len; ) at += transfer(fs.readSync, bytes, at, len);
  return bytes;
}

/**
 * Reads or writes some bytes, and returns their count. Exits if the node is gone.
 * @param {(fd: number, bytes: Buffer, at: number, len: number, position: null) => number} operation
 * @param {Buffer} bytes
 * @param {number} at
 * @param {number} end
 */
function transfer(operation, bytes, at, end) {
  try {
    const len = operation(framesFd, bytes, at, end - at, null);
    if (len > 0) return len;
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).code === "EINTR") return 0;
  }

  // This returns only within an `exit` listener, whose frames are then dropped.
  handleClose(true);
  if (operation === fs.readSync) throw new Error("the node is gone");
  return end - at;
}
