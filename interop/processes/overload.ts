// The rooms of overload.rs, for both script engines.
import { type Client, Room } from "dunlin";

function compute(steps: number) {
  let sum = 1;
  for (let step = 0; step < steps; step++) sum = (sum * 31 + step) & 0xffff;
  return sum;
}

export class Mill extends Room {
  state = { steps: 0, ticks: 0, sum: 0 };

  messages = {
    load: (_: Client, steps: number) => void (this.state.steps = steps),
    grind: (_: Client, steps: number) => {
      this.state.sum = compute(steps);
      return this.state.ticks;
    },
    close: () => this.end(),
  };

  onTick() {
    this.state.sum = compute(this.state.steps);
    this.state.ticks++;
  }
}

/** A mill that survives its node. */
export class Forge extends Mill {
  static options = { rejoin: 30_000 };
}

/** Each barn's memory beside its state: 1 MB on Node, and over 2 MB on QuickJS. */
const bales = new WeakMap<Room, number[][]>();

export class Barn extends Room {
  state = { visits: 0 };

  messages = {
    close: () => this.end(),
    bales: () => bales.get(this)!.length,
    /** On Node, a loop outside a handler makes all rooms move to a fresh process. */
    loop: () => void setImmediate(() => compute(Infinity)),
  };

  constructor() {
    super();
    bales.set(this, Array.from({ length: 512 }, () => new Array(256).fill(1)));
  }

  onJoin() {
    return ++this.state.visits;
  }
}
