// The names that code from Colyseus or PartyKit brings along, with ours for them. Each would silently do nothing here.
// Both engines use this file. crates/dunlin-scripts/docs/colyseus.md has the same advice.
// Read next: unused.js.

const inOptions = (/** @type {string} */ option) => `set \`${option}\` in \`static options\``;
export const IN_STATE = "keep a `Map` by `client.userId` in `state`";

/** Settings that are fields of a room there. They would have no effect as a field, a static one or an option. */
export const SETTINGS = {
  maxClients: inOptions("maxClients"),
  patchRate: inOptions("syncEvery"),
  autoDispose: inOptions("idle"),
  maxMessagesPerSecond: "set `clients.messages_per_second_max`",
  seatReservationTimeout: "`find` reserves a seat for 15 s",
  seatReservationTime: "`find` reserves a seat for 15 s",
  hibernate: "set `idle` and `saveEvery` in `static options`",
};

/** The options of methods. */
const OPTIONS = {
  afterNextPatch: "use `afterSync`",
  except: "only `broadcast` has it",
};

/** What a room would read or call. */
export const ROOM_MEMBERS = {
  ...SETTINGS,
  roomId: "use `this.key`",
  roomName: "the service has its export's name",
  metadata: "keep it in `state`, and pass it to `setInfo`",
  listing: "use `setInfo` and `setListed`",
  locked: "keep a flag in `state`, and call `setMaxClients`",
  clock: "use `this.time` and `setTimer`",
  presence: "import `rooms`, `users` and `channels`",
  onMessage: "add an entry to `messages`",
  onMessageBytes: "add an entry to `messages`, which receives a `Uint8Array`",
  setState: "assign `this.state`",
  setPatchRate: inOptions("syncEvery"),
  setSimulationInterval: "use `onTick`",
  setTimestep: "use `onTick`",
  setFixedTimestep: "use `onTick`",
  defineInput: "use `onInput`",
  setSeatReservationTime: "`find` reserves a seat for 15 s",
  setMetadata: "use `setInfo`",
  setMatchmaking: "use `setInfo`, `setListed` and `setMaxClients`",
  setPrivate: "use `setListed`",
  lock: "use `setMaxClients(0)`",
  unlock: "use `setMaxClients`",
  hasReachedMaxClients: "compare `this.clients.length`",
  allowReconnection: "dunlin keeps the seat, so delete this call",
  broadcastBytes: "pass a `Uint8Array` to `broadcast`",
  broadcastPatch: "patches follow each change, as often as `syncEvery` allows",
  send: "use `client.send`",
  kickClient: "use `client.leave()`",
  disconnect: "use `end()`",
  room: "use `this.key`, `this.clients` and `this.broadcast`",
  party: "use `this.key`, `this.clients` and `this.broadcast`",
  getConnection: "search `this.clients`",
  getConnections: "use `this.clients`",
};

/** What a room would read or call on a client. */
export const CLIENT_MEMBERS = {
  id: "use `userId` or `sessionId`",
  auth: "the result of `onAuth` is the third argument of `onJoin`",
  userData: IN_STATE,
  state: `read \`isConnected\`, or ${IN_STATE}`,
  setState: IN_STATE,
  readyState: "read `isConnected`",
  view: "use `syncPrivate`",
  reconnectionToken: "clients resume automatically",
  sendBytes: "pass a `Uint8Array` to `send`",
  error: "throw an `ApiError`, or use `send`",
  close: "use `leave()`",
};

export const TABLES = ["sync", "syncPrivate", "messages", "serverMessages", "timers"];

/** @param {Record<string, string>} table @param {string} name */
export const adviceIn = (table, name) => (Object.hasOwn(table, name) ? table[name] : undefined);

/**
 * Makes each use of these members a mistake. A subclass can still define its own.
 * @param {object} prototype
 * @param {string} label How a script names the object.
 * @param {Record<string, string>} members
 * @param {(object: any, problem: string) => void} report
 */
export function trapMembers(prototype, label, members, report) {
  for (const [name, advice] of Object.entries(members)) {
    const problem = () => `dunlin has no \`${label}.${name}\`: ${advice}`;
    Object.defineProperty(prototype, name, {
      configurable: true,
      get() {
        report(this, problem());
        return undefined;
      },
      // A constructor or a mixin assigns a member of its own.
      set(value) {
        const isDefined = Reflect.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
        if (!isDefined) throw new TypeError(problem());
      },
    });
  }
}

/**
 * Returns the problem with the first unknown option, if there is one.
 * @param {string} method
 * @param {unknown} options
 * @param {string[]} known
 */
export function unknownOption(method, options, known) {
  const list = () => known.map((name) => `\`${name}\``).join(", ");
  if (options === undefined) return undefined;
  if (typeof options !== "object" || Array.isArray(options)) return `the options of \`${method}\` must be an object with ${list()}`;

  const name = Object.keys(options ?? {}).find((each) => !known.includes(each));
  return name && `\`${method}\` has no option \`${name}\`: ${adviceIn(OPTIONS, name) ?? `it has ${list()}`}`;
}

/** Returns why a room's field has no effect, if it is a setting elsewhere. @param {string} field */
export function adviceForField(field) {
  return field === "options" || field === "known" ? "make it static" : adviceIn(SETTINGS, field);
}
