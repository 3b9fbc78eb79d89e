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
