// The rooms of the fixtures `scripted`. With `LATER`, it is the game's next version.
import { type Client, env, Room, type RoomOptions } from "dunlin";

const FORTY_YEARS = 40 * 365 * 86_400_000;
const OPTIONS: RoomOptions = { saveEvery: 100, rejoin: 3_600_000, expires: 1e12, lingers: 1e12, maxClients: 5 };

function sample() {
  const [card, hand, cycle] = [{ rank: 7 }, new Set<unknown>(), new Map<unknown, unknown>()];
  hand.add("b").add(card).add(1);
  cycle.set("z", hand).set(2, undefined).set("2", cycle).set(card, [card]).set(NaN, null);
  // Deeper than the 128 levels that serde_json reads.
  let deep: unknown = "bottom";
  for (let level = 0; level < 130; level++) deep = [deep];
  return {
    order: { z: 1, a: 2, 10: 3, 9: 4 },
    numbers: [0, -0, 0.1, 5e-324, 1e21, 2 ** 53 - 1, NaN, Infinity, -Infinity],
    texts: ["", "Grüße 👋", "\0\"\\", "👋"[0], "1970-01-01T00:00:00.000Z"],
    others: [true, null, undefined, { gone: undefined }, [], {}, new Map(), new Set()],
    // A stored form must not take these for its own marks.
    marks: [{ $: "Map", v: [1, 2] }, { $: "Date", v: 0 }, ["$dunlin/2"], JSON.parse('{"__proto__":{"a":1},"constructor":2}')],
    bare: Object.assign(Object.create(null), { card }),
    shared: [cycle, hand, card, { rank: 7 }],
    deep,
  };
}

/** A text that differs if a kind, an order or an identity does. */
function describe(root: unknown): string {
  const objects = new Map<any, number>();
  const name = (value: unknown) => {
    if (typeof value === "string") return JSON.stringify(value);
    if (typeof value !== "object" || !value) return Object.is(value, -0) ? "-0" : String(value);
    if (!objects.has(value)) objects.set(value, objects.size);
    return `#${objects.get(value)}`;
  };
  let text = name(root);
  for (const object of objects.keys()) {
    const items = object instanceof Map ? [...object].flat() : object instanceof Set || Array.isArray(object) ? [...object] : Object.entries(object).flat();
    text += ` ${Object.getPrototypeOf(object)?.constructor.name}(${items.map(name)})`;
  }
  return text;
}

export class Vault extends Room {
  static options = OPTIONS;
  state = { values: {} as Record<string, unknown>, log: [] as unknown[], ...(env.LATER ? { added: "initial" } : {}) };
  sync = { log: () => this.state.log };
  timers = { ring: (data: unknown) => this.state.log.push([data, env.LATER ? "later" : "too early"]) };
  messages = {
    inspect: () => {
      const { values, ...rest } = this.state;
      const expected = sample();
      const changed = Object.entries(expected).filter(([name, value]) => describe(values[name]) !== describe(value)).map(([name]) => name);
      if (describe(values) !== describe(expected)) changed.push("the whole");
      const pending = ["ring:timer", "ring:deadline", "ring:turn"].filter((name) => this.dueTime(name)! > this.time + 3_000_000);
      return { ...rest, changed, pending };
    },
    listed: async () => (await this.listRooms("Vault")).map(({ key, maxClients, info }) => [key, maxClients, info]),
    arm: (_: Client, ms: number) => {
      this.setListed(false);
      this.setTimer("ring:a", ms, { timer: ["水"] });
      this.setDeadline("ring:b", ms, "deadline");
      this.setTurnDeadline("ring:c", ms, "turn");
    },
    finish: () => this.end(),
  };

  onCreate() {
    this.state.values = sample();
    this.state.log.push(env.LATER ? "created again" : "created");
    this.setInfo({ mode: "kept" });
    this.setTimer("ring:timer", FORTY_YEARS);
    this.setDeadline("ring:deadline", FORTY_YEARS);
    this.setTurnDeadline("ring:turn", 3_600_000);
  }

  onLeave(client: Client, why: string) {
    if (why !== "replaced" && client.userId !== "opener") this.state.log.push(`${client.userId} left`);
  }
}

/** Version 1 becomes 3. */
export class Diary extends Vault {
  static options: RoomOptions = { ...OPTIONS, version: env.LATER ? 3 : 1 };

  static migrate(state: any, from: number) {
    return { values: state.values, log: [...state.log, `from ${from}`] };
  }
}

/** Version 2 becomes 3. */
export class Ledger extends Diary {
  static options = { ...OPTIONS, version: env.LATER ? 3 : 2 };
}

/** Version 2 stays. */
export class Safe extends Diary {
  static options = { ...OPTIONS, version: 2 };
}
