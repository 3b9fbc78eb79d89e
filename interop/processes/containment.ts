// The rooms of containment.mjs. A ledger's handler has two halves, so a state shows whether one was cut short.
import { execSync } from "node:child_process";
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { type Client, Room } from "dunlin";

const leaked: number[][] = [];
/** A megabyte on the heap. */
const chunk = () => Array.from({ length: 1 << 17 }, (_, index) => index + 0.5);

function loop(): never {
  for (;;);
}

const FAULTS: Record<string, (trap: Trap) => unknown> = {
  loop,
  "loop after await": () => Promise.resolve().then(loop),
  "loop in callback": () => setImmediate(loop),
  "full heap": () => {
    const kept = [];
    for (;;) kept.push(chunk());
  },
  leak: () => leaked.push(chunk().slice(0, 1 << 15)),
  // These take about 5 MB a second. Packing needs the most memory for small objects, and copies a collection at once.
  "growing list of objects": (trap) => {
    for (let index = 0; index < 6000; index++) trap.list.push({ x: index, y: index });
  },
  "growing list of numbers": (trap) => {
    for (let index = 0; index < 20_000; index++) trap.list.push(index + 0.5);
  },
  "growing map": (trap) => {
    for (let index = 0; index < 4000; index++) trap.map.set(trap.map.size, { x: index });
  },
  exit: () => process.exit(3),
  freeze: () => execSync("sleep 60"),
  "unsavable value": (trap) => {
    trap.extra = new Error("unsavable");
  },
};

/** The part of a state that has a fault at one site: `tick`, `save`, `load`, or `load in release 2`. */
class Trap {
  fault = "";
  site = "";
  extra: unknown = null;
  list: unknown[] = [];
  map = new Map<number, object>();

  pass(site: string) {
    // The test writes the first file once this state is saved. The second one stands for a fix.
    if (site === this.site && existsSync("armed") && !existsSync("fixed")) FAULTS[this.fault](this);
    return this;
  }
}

export class Duel extends Room {
  static known = {
    Trap: {
      class: Trap,
      save: (trap: Trap) => ({ ...trap.pass("save") }),
      load: (fields: object) => Object.assign(new Trap(), fields).pass("load").pass(`load in release ${process.env.RELEASE}`),
    },
  };
  state = { debits: 0, credits: 0, last: 0, trap: new Trap() };

  messages = {
    pay: async (_: Client, number: number) => {
      const { debits, credits, last } = this.state;
      this.state.debits++;
      await sleep(5);
      this.state.credits++;
      this.state.last = number;
      return { isTorn: debits !== credits, last, host: process.env.HOST };
    },
    arm: (_: Client, fields: Partial<Trap>) => void Object.assign(this.state.trap, fields),
  };

  onTick() {
    this.state.trap.pass("tick");
  }
}

export class Ledger extends Duel {
  static options = { saveEvery: 200 };
}
