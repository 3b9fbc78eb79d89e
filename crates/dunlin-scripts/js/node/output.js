// Sends `console` and stray errors to the node's log, with the room that has caused them.

import { EventEmitter } from "node:events";
import { explain } from "../errors.js";
import { announce } from "../hooks.js";
import { currentRoom } from "./context.js";
import { places } from "./project.js";
import { notify } from "./wire.js";

/** What fits into a line of the log, beside its fields and escapes. */
const PIECE_LEN_MAX = 640;
/** A large state must not flood the log. */
const PIECES_MAX = 16;

/** Each method stays in place, because a preload such as an error tracker may have wrapped it. */
export function captureConsole() {
  /** Node's console has setters for its streams. */
  const streams = /** @type {{ _stdout: unknown, _stderr: unknown }} */ (/** @type {unknown} */ (console));

  for (const level of /** @type {const} */ (["debug", "log", "info", "warn", "error"])) {
    const write = (/** @type {string} */ output) => {
      for (const text of piecesOf(output.replace(/\n$/, ""))) notify(currentRoom(), { Log: { level, text } });
    };
    const log = Object.assign(new EventEmitter(), { write });
    const method = console[level];

    console[level] = (...values) => {
      // Loggers write to these streams directly, so they are replaced only during the call.
      const { _stdout, _stderr } = streams;
      Object.assign(streams, { _stdout: log, _stderr: log });
      try {
        method.apply(console, values);
      } finally {
        Object.assign(streams, { _stdout, _stderr });
      }
    };
  }
}

/** Splits a long text between its lines. The log would cut it, and Node prints an error's cause last. @param {string} text */
function piecesOf(text) {
  const pieces = [];
  let rest = text;
  while (rest.length > PIECE_LEN_MAX && pieces.length < PIECES_MAX - 1) {
    const lastFitting = rest.lastIndexOf("\n", PIECE_LEN_MAX);
    const end = lastFitting > 0 ? lastFitting : rest.indexOf("\n", PIECE_LEN_MAX);
    if (end < 0) break;

    pieces.push(rest.slice(0, end));
    rest = rest.slice(end + 1);
  }
  return [...pieces, rest];
}

/** Such an error must not end all rooms. @param {import("./jobs.js").Jobs} jobs */
export function captureErrors(jobs) {
  /** @param {string} what @param {unknown} error */
  function report(what, error) {
    const room = jobs.roomWith(currentRoom());
    if (room) room.runner.announce(error, "callback");
    else announceStray(error);
    logMistake(room?.id ?? 0, what, error);
  }

  process.on("uncaughtException", (error) => report("a callback failed", error));
  process.on("unhandledRejection", (error) => report("unhandled rejection", error));
}

/** Passes an exception outside all rooms to `onError`. @param {unknown} error */
export function announceStray(error, handler = "callback") {
  announce(
    error,
    () => ({ handler }),
    (failure) => logMistake(0, "`onError` failed", failure),
  );
}

/** @param {number} room @param {string} what @param {unknown} error */
export function logMistake(room, what, error) {
  const { place, text } = explain(places, error);
  notify(room, { Log: { level: "mistake", text: `${what}: ${place}: ${text}` } });
}
