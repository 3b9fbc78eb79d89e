// A room with the mistakes that a test should expose.

import { Room, synced } from "dunlin";
import { ids, PHASE } from "./rules.ts";

const cache = new Map<string, number>();
const seeded = (random: { seed: number }) => () => ++random.seed;

export class Careless extends Room {
  state = { value: undefined as unknown, phase: PHASE.wait, isBroken: false };
  sync = { part: () => (this.state.isBroken ? Promise.resolve() : null) };
  roll = seeded({ seed: 0 });

  timers = {
    stamp: () => {
      this.state.value = new Date();
    },
    spin: (): number => this.setTimer("spin", 0),
  };

  messages = {
    // These return 2 the second time, unless a move changes that.
    module: () => ++ids.next,
    closure: () => this.roll(),
    constant: () => (this.state.phase === PHASE.wait ? 2 : 0),
    cached: () => cache.get("two") ?? cache.set("two", 2).get("two"),
    imported: async () => ((await import("./rules.ts")).ids === ids ? 2 : 0),

    listen: () => {
      process.once("careless:callback", () => (this.state.value = 1));
    },
    stamp: () => this.setDeadline("stamp", 300_000),
    spin: () => this.setTimer("spin", 0),
    swallow: () => this.call("Ratings.get").catch(() => "swallowed"),
    breakPart: () => {
      this.state.isBroken = true;
    },
  };

  [Symbol.dispose]() {
    (process as NodeJS.EventEmitter).emit("careless:disposed");
  }
}

export class Forgetful extends Room {
  state = { trees: 0, edits: 0 };
  sync = { trees: synced(() => this.state.trees, { version: () => this.state.edits }) };
  messages = { plant: () => ++this.state.trees };
}
