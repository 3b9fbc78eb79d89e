// events.js: what an application, a page, a clock and a gate can do to a client.
import { PACKET } from "./gate.js";

/** @import { Socket } from "./gate.js" */
/** @import { World } from "./world.js" */
/** @typedef {(world: World) => (() => void) | null} Event Returns its action, or `null` if it can't happen. */

/**
 * An event that can happen whenever `find` returns something.
 * @template T
 * @param {(world: World) => T | undefined | false} find
 * @param {(found: T, world: World) => unknown} act
 * @returns {Event}
 */
function event(find, act) {
  return (world) => {
    const found = find(world);
    return found ? () => void act(found, world) : null;
  };
}

/** @typedef {(world: World) => Socket | undefined} FindSocket */
/** @type {FindSocket} */
const newest = ({ gate }) => gate.live.findLast((socket) => !socket.isProbe);
/** @type {FindSocket} */
const waiting = ({ gate }) => gate.live.find((socket) => !socket.isProbe && !socket.session);
/** @type {FindSocket} */
const returning = (world) => (world.client.handshake?.sys?.resume ? waiting(world) : undefined);
/** @type {FindSocket} */
const admitted = ({ gate }) => gate.live.findLast((socket) => socket.session);
/** @type {FindSocket} */
const owing = ({ gate }) => gate.live.find((socket) => socket.session?.requests.length);
/** @type {FindSocket} */
const renewing = ({ gate }) => gate.live.find((socket) => socket.session?.requests[0]?.route === "$login.refresh");
/** @type {FindSocket} */
const probe = ({ gate }) => gate.live.find((socket) => socket.isProbe);
/** @type {FindSocket} */
const second = (world) => world.gate.live.find((socket) => socket !== newest(world));

/** @type {(act: (world: World) => unknown) => Event} */
const always = (act) => event((world) => world, act);
/** @type {(act: (world: World) => unknown) => Event} */
const inListener = (act) => event((world) => !world.reaction, (_, world) => (world.reaction = () => act(world)));
/** @type {(body: object) => Event} */
const kick = (body) => event(newest, (socket) => socket.deliver(PACKET.kick, body));
/** @type {(find: FindSocket, body: object) => Event} */
const reject = (find, body) => event(find, (socket) => socket.deliver(PACKET.handshake, body));
/** @type {(route: string, body: object) => Event} */
const push = (route, body) => event(admitted, (socket) => socket.push(route, body));
/** @type {(name: string) => Event} */
const login = (name) => event(({ logins }) => logins.length > 0, (_, world) => world.completeLogin(name));

/** Runs the next timer, and the others of that instant, because a timeout takes two. @param {World} world */
function runTimers({ clock }) {
  let hasRun = clock.runNext(Infinity);
  while (hasRun) hasRun = clock.runNext(clock.now);
}

/** The events that the search combines. @type {Record<string, Event>} */
export const EVENTS = {
  "request": always((world) => world.request()),
  "check": always((world) => world.checkConnection()),
  "close": always(({ client }) => client.close()),
  "abort": event(({ requests }) => requests.find(({ settled }) => !settled), (request) => request.abort()),
  "close in a listener": inListener(({ client }) => client.close()),
  "check in a listener": inListener((world) => world.checkConnection()),
  "login": login("ann"),
  "another login": login("bob"),
  "failed login": event(({ logins }) => logins.length > 0, (_, { logins }) => logins.shift()?.reject()),

  "timer": event((world) => world.clock.timerCount > 0 && world, runTimers),
  "cache page": event((world) => !world.isCached, (_, world) => world.firePageEvent("pagehide", true)),
  "restore page": event((world) => world.isCached, (_, world) => world.firePageEvent("pageshow", true)),

  "admit": event(waiting, (socket, { gate }) => gate.admit(socket, "resumed")),
  "admit with a gap": event(returning, (socket, { gate }) => gate.admit(socket, "gap")),
  "admit as new": event(returning, (socket, { gate }) => gate.admit(socket, "new")),
  "reject for now": reject(waiting, { code: 503 }),
  "reject as moved": reject(returning, { code: 410, sys: { resume: { outcome: "ended", reason: "moved" } } }),
  "respond": event(owing, (socket) => socket.respond()),
  "reject as another user": event(renewing, (socket) => socket.reject(409)),
  "heartbeat": event(admitted, (socket) => socket.deliver(PACKET.heartbeat)),
  "gap": push("$session.gap", {}),
  "lose": event(newest, (socket) => socket.lose()),
  "lose the second socket": event(second, (socket) => socket.lose()),
  "kick as expired": kick({ code: "expired" }),
  "kick as moved": kick({ code: "moved" }),
  "stop": kick({ away_ms: 100 }),
  "hand over": kick({ away_ms: 100, resume: true }),
  "find the gate": event(probe, (socket) => socket.deliver(PACKET.gate, { gate: "far" })),
};

/** Further events, which lead to the states where the search starts. @type {Record<string, Event>} */
export const PREPARATIONS = {
  "stay": always((world) => world.stay()),
  "notify": always((world) => world.notify()),
  "use the session in another page": always(({ store }) => {
    for (const [key, text] of store.items) store.setItem(key, JSON.stringify({ ...JSON.parse(text), isInUse: true }));
  }),
  "invite": push("$session.invited", { service: "Pond", room: "pond", gate: "far", hint: "far", tries: 2 }),
  "announce the expiry": push("$login.expires", { in_ms: 1_000 }),
  "set a pace": push("$room.opened", { service: "Pond", pace_ms: 500 }),
};
