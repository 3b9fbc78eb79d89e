// Connects `rooms`, `users` and `channels` to the running room, or else to the process's own link. That link serves
// routes, timers at module level and `onAuth`. Read next: src/node/outside.rs.

import { Link, toJson } from "../embedder.js";
import { setEngine } from "../handles.js";
import { decodePayload } from "../payloads.js";
import { servicesOf } from "../runner.js";
import { currentRoom } from "./context.js";
import { Frame, send } from "./wire.js";

/** How long an ending process waits for responses, as a moving room does. */
const FINISH_MS = 1000;
const FINISH_CHECK_MS = 5;

// A project may install fake timers.
const { setTimeout } = globalThis;

let lastId = 0;

/** Unlike a room's commands, this doesn't block the process. @param {string} _name @param {object} request */
function command(_name, request) {
  lastId = (lastId + 1) >>> 0;
  send(Frame.CALL, 0, lastId, toJson(request));
  return lastId;
}

// Requests are all that this link sends.
const link = new Link(/** @type {any} */ ({ command }));

/** Lets the handles work, once the project is loaded. @param {import("./jobs.js").Jobs} jobs */
export function connectHandles(jobs) {
  setEngine({ link: () => linkIn(jobs.roomWith(currentRoom())), servicesOf: (Class) => servicesOf(jobs.classes, Class) });
}

/** @param {import("./room.js").NodeRoom | undefined} room */
function linkIn(room) {
  // A shared socket keeps the context of the room that has opened it, and must still work when that room is gone.
  if (!room || room.embedder.isGone) return link;

  const runsOnAuth = !room.runner.room && !room.isConstructing;
  return runsOnAuth ? link : room.runner.link;
}

/** @param {import("./wire.js").Job} job */
export function settleOutside({ number, payload }) {
  link.settle(number, decodePayload(payload));
}

/** Waits for the pending requests and their callbacks, which may start further ones. */
export async function finishOutside() {
  for (let waited = 0; link.waiting.size > 0 && waited < FINISH_MS; waited += FINISH_CHECK_MS) {
    await new Promise((resolve) => setTimeout(resolve, FINISH_CHECK_MS));
  }
}
