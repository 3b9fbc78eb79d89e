// `TestEmbedder`: runs one instance of a room with the real runner. Each move replaces it.

import { describe } from "../checks.js";
import { ANONYMOUS, ApiError, toJson } from "../embedder.js";
import { classesOf, sourceOf } from "../node/state/classes.js";
import { codec } from "../node/values.js";
import { decodePayload, encodeShown } from "../payloads.js";
import { Handler, Runner } from "../runner.js";
import { origin } from "./context.js";
import { received, withPrecision } from "./view.js";

/**
 * What all instances of a test room share.
 * @typedef {object} Context
 * @property {string} service
 * @property {import("./room.js").Settings} settings
 * @property {import("./server.js").FakeServer} server
 * @property {import("./node.js").TestNode} node
 * @property {unknown[]} failures What a server would only log. It fails the current step.
 * @property {Set<string>} warnings
 */

// A test may install fake timers later.
const { setImmediate } = globalThis;
const nextTask = () => new Promise((resolve) => setImmediate(resolve));

/** Returns a result as its recipient decodes it. @param {unknown} result */
const asResponse = (result) => decodePayload(encodeShown(result, "result"));

/**
 * Returns a request's outcome for `Link.settle`.
 * @param {() => unknown} respond
 * @param {unknown[]} [failures] Those of the room that has made the request.
 */
export async function outcomeOf(respond, failures) {
  try {
    return { Ok: asResponse(await respond()) };
  } catch (error) {
    if (error instanceof ApiError) return { Err: error };

    // A room could catch a failed assertion, and hide it from the test.
    failures?.push(error);
    return { Err: { code: 500, message: failures ? "internal error" : `internal error: ${Object(error).stack ?? error}` } };
  }
}

export class TestEmbedder {
  codec = codec;
  isGone = false;
  /** The parts with a version, by their slot and name. @type {Map<string, { version: string, view: unknown }>} */
  versioned = new Map();
  #isInJob = false;
  /** The saved state from before a callback used the room. @type {string | undefined} */
  #beforeCallback;
  #lastOperation = 0;
  /** The IDs of the requests that the test server has received. @type {Set<number>} */
  #served = new Set();
  #context;

  /** @param {Function} Class @param {Context} context */
  constructor(Class, context) {
    this.#context = context;
    this.Class = Class;
    this.runner = new Runner(this, new Map([[context.service, Class]]));
    // A test wants the error itself, with its stack.
    this.runner.report = (error) => {
      context.failures.push(error);
    };

    const [described] = JSON.parse(describe(this.runner));
    this.#warnOfUnused(described);
    for (const warning of described.warnings) this.log("warn", warning);
    /** A `Class` of src/class.rs. */
    this.description = described.description;
    this.version = this.description.options.version ?? 1;
    /** The names that a saved room can refer to. @type {string[]} */
    this.declared = [
      ...described.known.map((/** @type {string} */ name) => `known.${name}`),
      ...this.description.timers.map((/** @type {string} */ name) => `timers.${name}`),
    ];
    this.runner.construct(context.service);
  }

  /**
   * A server searches the whole project for a use of these members, but a test sees only the class.
   * @param {ReturnType<typeof import("../unused.js").unusedMembers>} described
   */
  #warnOfUnused({ foreignHooks, foreignMembers, unknownHooks }) {
    const source = classesOf(this.Class.prototype).map(sourceOf).join();
    const problems = { ...foreignMembers, ...unknownHooks };
    for (const [name, ours] of Object.entries(foreignHooks)) problems[name] = `\`${name}\` would never run: use \`${ours}\``;

    for (const [name, problem] of Object.entries(problems)) {
      if (!source.includes(`.${name}`)) this.log("warn", problem);
    }
  }

  /** Takes over another instance's state, or throws if a server would halt the rollout. @param {TestEmbedder} older */
  restore(older) {
    if (older.version > this.version) {
      throw new Error(`cannot load version ${older.version} of the state with version ${this.version} of the room`);
    }
    for (const { name, handler } of this.#context.server.clock.timers.values()) {
      if (!this.description.timers.includes(handler)) throw new Error(`the pending timer \`${name}\` has lost its handler`);
    }

    const text = older.#inJob(() => older.runner.save());
    this.#inJob(() => this.runner.restore(text, older.version));
    if (older.version < this.version) return this.check();

    const lacking = older.declared.find((name) => !this.declared.includes(name));
    if (lacking) throw new Error(`the new code lacks \`${lacking}\`: keep a stand-in with that name, or raise \`version\``);
  }

  /**
   * Runs a handler until its promise settles.
   * @param {{ kind: number, data?: unknown, slot?: number, detail?: unknown, hasResponse?: boolean }} job
   */
  async run({ kind, data, slot = ANONYMOUS, detail, hasResponse }) {
    this.#noticeCallback();
    this.#isInJob = true;
    try {
      const result = await origin.run({ node: this.#context.node, embedder: this }, () => this.runner.run(kind, data, slot, detail));
      return hasResponse ? asResponse(result) : undefined;
    } finally {
      this.#isInJob = false;
      // `onAuth` runs outside the room.
      if (kind !== Handler.AUTH) this.#context.server.needsRound = true;
      // Calls that the handler didn't await reach the test's functions now.
      if (this.runner.link.waiting.size > 0) await nextTask();
    }
  }

  /** Whether the test server owes the room a response. A real move would wait for it. */
  get awaitsResponse() {
    return [...this.runner.link.waiting.keys()].some((id) => this.#served.has(id));
  }

  /** @param {number} slot */
  viewOf(slot) {
    const { sync, syncPrivate, options } = this.description;
    const { match, sessions, spectators } = this.#context.server;
    const isSpectator = spectators.has(/** @type {import("./server.js").Session} */ (sessions.get(slot)));
    const names = [...sync, ...syncPrivate];
    /** @param {string} name @param {number} index */
    const viewAt = (name, index) => {
      if (index < sync.length) return this.#viewOfPart(name, index);
      return isSpectator ? null : this.#viewOfPart(name, index, slot);
    };

    const view = this.#inJob(() => Object.fromEntries(names.map((name, index) => [name, viewAt(name, index)])));
    if (Object.keys(options.queues ?? {}).length > 0) view.hasStarted = match?.hasStarted ?? true;
    return view;
  }

  /** An edit without a new version stays hidden, so that a test fails. @param {string} name @param {number} index @param {number} [slot] */
  #viewOfPart(name, index, slot) {
    const { runner } = this;
    const key = `${slot} ${name}`;
    const version = runner.versionOf(index, slot);
    const last = this.versioned.get(key);
    if (last && last.version === version) return structuredClone(last.view);

    const view = withPrecision(received(runner.part(index, slot), name), runner.optionsOf(index).precision);
    if (version !== undefined) this.versioned.set(key, { version, view: structuredClone(view) });
    return view;
  }

  /** Returns a text that changes with the state, or `undefined` if the state can't be saved. */
  fingerprint() {
    try {
      const text = this.#inJob(() => this.runner.save());
      return this.runner.codec.flaw ? undefined : text;
    } catch {
      return undefined;
    }
  }

  /** Collects the warnings of development, and throws if the state can't be saved. */
  check() {
    if (this.runner.isEphemeral) return;

    this.#noticeCallback();
    this.#inJob(() => {
      this.runner.checkSavable();
      this.runner.codec.warn(this.runner.state);
    });
  }

  dispose() {
    if (this.isGone) return;
    this.isGone = true;
    // A move drops the callbacks of calls that are still pending.
    this.runner.link.waiting.clear();
    this.#inJob(() => this.runner.dispose());
  }

  // The runner calls the following methods.

  touch() {
    if (this.#isInJob) return;
    if (this.isGone) throw new Error("a callback used a room that has ended or moved: await it, or use `setTimer`");
    if (!this.runner.isEphemeral) this.#beforeCallback ??= this.#inJob(() => this.runner.save());
  }

  /** @param {string} name @param {object} rawFields @param {string} body */
  command(name, rawFields, body) {
    this.touch();
    if (["Schedule", "CancelTimer", "Remove"].includes(name)) this.#context.server.needsRound = true;

    const fields = decodePayload(toJson(rawFields));
    if (name === "Outside") return this.#start(rawFields, fields);
    return this.#context.server.perform(name, fields, body);
  }

  /** @param {string} level @param {string} text */
  log(level, text) {
    if (level === "warn") this.#context.warnings.add(text);
    else this.#context.failures.push(new Error(text));
  }

  time() {
    return Math.floor(this.#context.server.clock.now);
  }

  members() {
    return Array.from(this.#context.server.members, (member) => member.slot);
  }

  /** @param {number} slot */
  isConnected(slot) {
    return this.#context.server.sessions.get(slot)?.isConnected ?? false;
  }

  /** Starts a request, and returns its ID. @param {object} request @param {any} decoded */
  #start(request, { Call, List }) {
    const { failures, node, settings } = this.#context;
    const { call, listRooms } = settings;
    const { link } = this.runner;
    const id = ++this.#lastOperation;
    const respondWith = (/** @type {() => unknown} */ respond) => setImmediate(async () => link.settle(id, await outcomeOf(respond, failures)));

    if (Call && call) {
      respondWith(() => call(Call.route, Call.payload, Call.key));
    } else if (List && listRooms) {
      respondWith(() => listRooms(List.service));
    } else {
      node.start(request, id, link, this.#context);
      this.#served.add(id);
    }
    return id;
  }

  #noticeCallback() {
    const before = this.#beforeCallback;
    this.#beforeCallback = undefined;
    if (before !== undefined && before !== this.#inJob(() => this.runner.save())) this.runner.codec.warnOfCallback();
  }

  /** @template T @param {() => T} work */
  #inJob(work) {
    const wasInJob = this.#isInJob;
    this.#isInJob = true;
    try {
      return work();
    } finally {
      this.#isInJob = wasInJob;
    }
  }
}
