// A room that sends any value in any direction. It runs on both engines, so it imports nothing else.

import { type Client, onError, Room } from "dunlin";

type Way = "send" | "broadcast" | "setInfo" | "call" | "setTimer" | "setDeadline" | "setTurnDeadline";

/** A client only sees code 500, and the log limits repeats. */
const errors: string[] = [];
onError((error) => errors.push(String(error)));

export class Point {
  x = 1;
}

/** Evaluates a test's expression. */
export const make = (source: string): unknown => new Function("Point", `return (${source})`)(Point);

/** Describes what has arrived without sending it back. */
export function show(value: unknown): string {
  if (value instanceof Uint8Array) return `${value.constructor.name}(${value.join()})`;
  if (Array.isArray(value)) return `[${value.map(show)}]`;
  if (typeof value !== "object" || value === null) return `${typeof value} ${value}`;
  return `{${Object.entries(value).map(([key, item]) => `${key}: ${show(item)}`)}}`;
}

export class Courier extends Room {
  state = { last: "", kept: null as unknown };
  sync = { kept: () => this.state.kept };
  timers = { ring: (data: unknown) => this.note(data) };

  messages = {
    echo: (_: Client, data: unknown) => data,
    note: (_: Client, data: unknown) => this.note(data),
    takeLast: () => {
      const { last } = this.state;
      this.state.last = "";
      return last;
    },
    takeErrors: () => errors.splice(0),
    keep: (_: Client, data: unknown) => {
      this.state.kept = data;
    },
    respond: (_: Client, source: string) => make(source),
    pass: (client: Client, [way, source]: [Way, string]) => this.attempt(() => this.pass(client, way, make(source))),
    relay: async (_: Client, source: string) => show(await this.call("Courier.respond", source, "other")),
    info: async () => (await this.listRooms("Courier")).find(({ key }) => key === this.key)?.info,
    run: (client: Client, code: string) => this.attempt(() => new Function("client", code).call(this, client)),
  };

  onJoin(_: Client, options: { extra?: unknown }) {
    return show(options?.extra);
  }

  onInput(_: Client, input: unknown) {
    this.note(input);
  }

  note(data: unknown) {
    this.state.last = show(data);
    return this.state.last;
  }

  async attempt(work: () => unknown) {
    try {
      return (await work()) ?? "done";
    } catch (error) {
      return String(error);
    }
  }

  async pass(client: Client, way: Way, value: unknown) {
    if (way === "send") client.send("parcel", value);
    else if (way === "broadcast") this.broadcast("parcel", value);
    else if (way === "setInfo") this.setInfo(value);
    else if (way === "call") this.state.last = await this.call("Courier.note", value, "other");
    else this[way]("ring", 0, value);
  }
}
