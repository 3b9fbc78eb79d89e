// Completes the API document of a script's rooms for the playground: their parts and events, the routes that enter
// a room, and the payload of each route. The node's own document has only the routes' names.
//
// Invariant: nothing checks a call against these schemas, so a type that can't be read costs only its form.
// Read next: classes.js, schemas.js and modules.js. src/service/entry_points.rs implements the routes.

import { RoomClass, undeclaredEvents } from "./classes.js";
import { Modules } from "./modules.js";
import { withFieldsOf } from "./schemas.js";

/**
 * @import { TypeScript } from "./modules.js"
 * @import { Schema } from "./schemas.js"
 * @typedef {{ routes: Record<string, any>, events: Record<string, Schema | true>, rooms: Record<string, any> }} Document
 * @typedef {{ name: string, parts: string[], messages: string[], modes: string[], serverCreates: boolean }} Service
 */

const KEY = { type: "object", properties: { room: { type: "string", description: "The room's key." } }, required: ["room"] };
const FILTER = { properties: { filter: { type: "object", additionalProperties: true, description: "Fields that the room's info must have." } } };
const PAGE = { properties: { after: { type: "string", description: "The last key of the previous page." } } };
const QUERY = {
  properties: { room: { type: "string", examples: ["[false,{}]"], description: "The JSON of [vacant, filter]." }, vacant: { type: "boolean" }, ...FILTER.properties },
  required: ["room"],
};

export class Describer {
  #ts;
  #read;
  /** @type {Modules | undefined} */
  #modules;

  /** @param {TypeScript} ts @param {(path: string) => string | undefined} read */
  constructor(ts, read) {
    this.#ts = ts;
    this.#read = read;
  }

  /**
   * Adds the services to the document, and returns it.
   * @param {string} path The script's absolute path.
   * @param {{ document: Document, services: Service[] }} project
   */
  describe(path, { document, services }) {
    const modules = new Modules(this.#ts, this.#read, this.#modules);
    this.#modules = modules;
    const entry = modules.open(path);
    const classes = services.map((service) => ({ service, type: new RoomClass(this.#ts, modules, entry, service.name) }));

    for (const file of entry ? modules.reachableFrom(entry) : []) {
      for (const name of undeclaredEvents(this.#ts, file)) document.events[name] ??= true;
    }
    for (const { service, type } of classes) {
      Object.assign(document.events, type.events());
      document.rooms[service.name] = { many: false, parts: Object.fromEntries(service.parts.map((part) => [part, true])) };
      describeRoutes(document, service, type);
      describeLobby(document, service, type);
    }
    describeQueue(document, classes.filter(({ service }) => service.modes.length > 0));
    return document;
  }
}

/** Returns an object with the fields of the schemas that exist. @param {(Schema | undefined)[]} schemas */
const options = (...schemas) => withFieldsOf(schemas.filter((schema) => schema !== undefined));

/** @param {Document} document @param {Service} service @param {RoomClass} type */
function describeRoutes({ routes }, { name, messages, modes, serverCreates }, type) {
  const auth = type.parameterOf("onAuth", 1);
  const join = type.parameterOf("onJoin", 1);
  const create = type.parameterOf("onCreate", 0);
  const existing = { target: "join", field: "room" };
  const joinExisting = { docs: "Enters the room with this key, which must exist.", room: existing, in: options(KEY, auth, join) };
  const inputs = { type: "array", items: type.parameterOf("onInput", 1) ?? {}, minItems: 1 };
  const first = { type: "integer", minimum: 1, description: "The number of the first input. Each client counts from 1." };

  const described = new Map(Object.entries({
    join: serverCreates
      ? joinExisting
      : { docs: "Enters the room with this key, and opens it if needed.", room: { target: "enter", field: "room" }, in: options(KEY, auth, join, create) },
    joinExisting,
    create: { docs: "Opens a new room with each call, enters it, and returns its key.", room: { target: "create" }, in: options(auth, join, create), out: { type: "string" } },
    find: { docs: "Reserves a seat in a listed room or a new one, and returns the key for `joinExisting`.", in: options(auth, FILTER), out: { type: "string" } },
    list: { docs: "Returns a page of the listed rooms.", in: options(auth, PAGE) },
    watch: { docs: "Follows the room with this key as a spectator.", room: existing, in: options(KEY, auth) },
    inputs: { docs: "Queues inputs for `onInput`, one for each tick.", room: { target: "member" }, in: options({ properties: { first, inputs }, required: ["first", "inputs"] }) },
  }).map(([method, route]) => [method, /** @type {object} */ (route)]));

  // A message can have the name `list` or `watch`.
  for (const method of messages) {
    const { payload, docs } = type.message(method);
    described.set(method, { docs, room: { target: "member" }, in: payload });
  }
  for (const [method, route] of described) Object.assign(routes[`${name}.${method}`] ?? {}, route);

  // These would reject every client.
  if (serverCreates) delete routes[`${name}.create`];
  if (modes.length > 0) delete routes[`${name}.find`];
}

/** @param {Document} document @param {Service} service @param {RoomClass} type */
function describeLobby({ routes, rooms }, { name }, type) {
  const route = routes[`${name}:lobby.watch`];
  if (!route) return;

  // The playground opens on a route whose target is `enter`, which should be the game's.
  const room = { target: "join", field: "room" };
  Object.assign(route, { docs: `Follows the listed rooms of \`${name}\`.`, room, in: options(type.parameterOf("onAuth", 1), QUERY) });
  rooms[`${name}:lobby`] = { many: true, parts: { rooms: true } };
}

/** @param {Document} document @param {{ service: Service, type: RoomClass }[]} classes Those with `queues`. */
function describeQueue({ routes }, classes) {
  if (classes.length === 0) return;

  const mode = { enum: classes.flatMap(({ service }) => service.modes.map((name) => `${service.name}.${name}`)) };
  const search = { properties: { mode, party: { $ref: "#/$defs/Party" } }, required: ["mode"] };
  Object.assign(routes["Queue.wait"] ?? {}, { in: options(...classes.map(({ type }) => type.parameterOf("onAuth", 1)), search) });
  Object.assign(routes["PartyRoom.start"] ?? {}, { in: mode });
}
