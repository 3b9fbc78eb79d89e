// The calls from a script to Rust, and the clients and promises that they refer to. Read next: src/host.rs.

/**
 * Rust adds these before any other module runs. A slot is a number that stands for a session.
 * @type {{
 *   env: Record<string, string>,
 *   command(json: string, body: string): string,
 *   code(module: string): string,
 *   log(level: string, text: string): void,
 *   time(): number,
 *   members(): number[],
 *   isConnected(slot: number): boolean,
 * }}
 */
export const host = Object.create(null);

export class ApiError extends Error {
  /** @param {number} code @param {string} message @param {string} [reason] */
  constructor(code, message, reason) {
    super(message);
    if (!Number.isInteger(code) || code < 400 || code > 599) {
      throw new RangeError("an ApiError's code must be from 400 to 599");
    }
    this.name = "ApiError";
    this.code = code;
    this.reason = reason;
  }
}

/**
 * Returns JSON that every parser accepts. Cutting a string can leave half of a surrogate pair, which Rust rejects.
 * @param {unknown} value
 */
export function toJson(value) {
  const json = JSON.stringify(value) ?? "null";
  if (!json.includes("\\ud")) return json;
  return json.replace(/\\\\|\\ud.../g, (escape) => (escape.length > 2 ? "\ufffd" : escape));
}

/** Runs a variant of `Command`. @param {string} name @param {object} fields @param {string} body */
export const command = (name, fields = {}, body = "") => JSON.parse(host.command(toJson({ [name]: fields }), body));

/** The running handler's operations, by ID. @type {Map<number, (outcome: any) => void>} */
export const waiting = new Map();

/**
 * Starts a command whose result arrives later.
 * @param {string} name
 * @param {object} fields
 * @param {string} [body]
 */
export async function operation(name, fields, body) {
  // After the `await`, the stack no longer has the script's line.
  const { stack } = new Error();
  const id = command(name, fields, body);
  const { Ok, Err } = await new Promise((resolve) => waiting.set(id, resolve));
  if (!Err) return Ok;
  const error = Err.code ? new ApiError(500, Err.message, Err.reason ?? undefined) : new TypeError(Err.message);
  throw Object.assign(error, Err.code ? { stack, code: Err.code } : { stack });
}

/** The slot of a client whose `find` opens a room. The matchmaker doesn't say who it is. */
export const ANONYMOUS = 0;

export class Client {
  #slot;

  /** @param {number} slot */
  constructor(slot) {
    const [sessionId, userId, isServer] = slot === ANONYMOUS ? ["", null, false] : command("Identify", { slot });
    this.#slot = slot;
    this.sessionId = sessionId;
    this.userId = userId ?? undefined;
    this.isServer = isServer;
    Object.freeze(this);
  }

  /** @param {Client} client */
  static slotOf(client) {
    return client.#slot;
  }

  get claims() {
    return command("Claims", { slot: this.#slot }) ?? {};
  }

  get isConnected() {
    return host.isConnected(this.#slot);
  }

  /** @param {string} event @param {unknown} [data] */
  send(event, data, { afterSync = false } = {}) {
    command("Send", { slot: this.#slot, event, afterSync }, toJson(data));
  }

  leave() {
    command("Remove", { slot: this.#slot });
  }
}

/** @type {Map<number, Client>} */
export const clients = new Map();

/** @param {number} slot */
export function clientAt(slot) {
  let client = clients.get(slot);
  if (!client) clients.set(slot, (client = new Client(slot)));
  return client;
}
