// The room of the fixtures `chest`, which runs on Node. With `LATER`, it is the game's next version.
import { env, Room, type RoomOptions } from "dunlin";

const OPTIONS: RoomOptions = { saveEvery: 100, expires: 1e12 };
const PHASE = { lobby: { name: "lobby" }, play: { name: "play" } };
const SUITS = new Map([[1, { name: "hearts" }]]);

class Hero {
  wins = 0;
  friend: Hero | null = null;

  get rank() {
    return this.wins + 1;
  }
}

class Mage extends Hero {
  spells = new Set<string>();
}

class Purse {
  #coins: bigint;

  constructor(coins: bigint) {
    this.#coins = coins;
  }

  toString() {
    return `${this.#coins} coins`;
  }

  static type = { class: Purse, save: (purse: Purse) => ({ coins: purse.#coins }), load: (data: { coins: bigint }) => new Purse(data.coins) };
}

function sample(room: Room) {
  const [hero, mage, buffer] = [new Hero(), new Mage(), new Uint8Array([1, 0, 254, 255, 0, 0, 192, 127]).buffer];
  Object.assign(hero, { wins: 2, friend: mage });
  Object.assign(mage, { friend: hero, added: -0 }).spells.add("水");
  const arrays = [Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array, Float32Array, Float64Array, BigInt64Array, BigUint64Array];
  // Deeper than the 200 levels of format 1.
  let deep: unknown = "bottom";
  for (let level = 0; level < 300; level++) deep = [deep];
  return {
    instances: [hero, new Map([[mage, hero]])],
    custom: new Purse(2n ** 70n),
    constants: [PHASE.play, SUITS.get(1), Mage],
    room,
    derived: Object.assign(Object.create({ inherited: 2 }), { own: 1 }),
    dates: [new Date(1_700_000_000_123), new Date(-1), new Date(NaN)],
    integers: [0n, -(2n ** 64n)],
    pattern: Object.assign(/a+\/水/giu, { lastIndex: 1 }),
    views: [buffer, ...arrays.map((Kind) => new Kind(buffer)), new Int16Array(buffer, 2, 1), new DataView(buffer, 1, 2)],
    bytes: Buffer.from("Grüße"),
    // A stored form must not take these for its own marks.
    marks: [{ $: "Instance", c: "Hero", v: {} }, { $: "Root", v: 1, fields: {}, deleted: ["values"] }],
    deep,
  };
}

/** A text that differs if a class, a value, an order or an identity does. */
function describe(root: unknown, room: Room): string {
  const fixed = new Map<unknown, string>([[room, "room"], [PHASE.play, "play"], [SUITS.get(1), "hearts"], [Mage, "Mage"]]);
  const objects = new Map<any, number>();
  const name = (value: unknown) => {
    if (fixed.has(value)) return fixed.get(value);
    if (typeof value !== "object" || !value) return `${typeof value} ${Object.is(value, -0) ? "-0" : String(value)}`;
    if (!objects.has(value)) objects.set(value, objects.size);
    return `#${objects.get(value)}`;
  };
  const itemsOf = (object: any): unknown[] => {
    if (object instanceof Map || object instanceof Set) return [...object.entries()].flat();
    if (object instanceof ArrayBuffer || Buffer.isBuffer(object)) return [...new Uint8Array(object as ArrayBuffer)];
    if (ArrayBuffer.isView(object)) return [object.buffer, object.byteOffset, object.byteLength];
    if (object instanceof Date) return [object.getTime()];
    if (object instanceof RegExp || object instanceof Purse) return [String(object), (object as RegExp).lastIndex];
    return [...Object.entries(object).flat(), object.rank, object.inherited];
  };
  let text = name(root);
  for (const object of objects.keys()) text += ` ${object.constructor.name}(${itemsOf(object).map(name)})`;
  return text!;
}

export class Chest extends Room {
  static options = OPTIONS;
  // The keys are stored, and `Champion` is a class that was renamed.
  static known = { Champion: Hero, Mage, Purse: Purse.type, PHASE, SUITS };
  state = { values: {} as Record<string, unknown>, isOriginal: false, removed: "initial" as string | undefined, ...(env.LATER ? { added: "initial" } : {}) };
  messages = {
    inspect: () => {
      const { values, ...rest } = this.state;
      const expected = sample(this);
      const changed = Object.entries(expected).filter(([name, value]) => describe(values[name], this) !== describe(value, this)).map(([name]) => name);
      if (describe(values, this) !== describe(expected, this)) changed.push("the whole");
      return { ...rest, changed };
    },
  };

  onCreate() {
    Object.assign(this.state, { values: sample(this), isOriginal: !env.LATER });
    delete this.state.removed;
  }
}
