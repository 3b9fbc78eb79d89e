// Saved rooms with a large state.
import { Room } from "dunlin";

import { line, range } from "./samples.mjs";

/** The baselines keep their text outside the state. */
let text = "";

export class Ledger extends Room {
  static options = { saveEvery: 20, idle: 600_000 };
  state = { lines: [] as ReturnType<typeof line>[] };

  serverMessages = {
    edit: () => this.state.lines[0].at++,
    count: () => this.state.lines.length,
    end: () => this.end(),
  };

  onCreate({ size }: { size: number }) {
    this.state.lines = range(size, line);
  }
}

/** Leaves the memory soon after each call, so that the next one loads it. */
export class Archive extends Ledger {
  static options = { saveEvery: 1000, idle: 200 };
}

/** The same data in a room that is never saved. */
export class Baseline extends Room {
  static options = { ephemeral: true, idle: 600_000 };
  state = { lines: [] as ReturnType<typeof line>[] };

  serverMessages = {
    stringify: () => JSON.stringify(this.state).length,
    parse: () => JSON.parse(text).lines.length,
    end: () => this.end(),
  };

  onCreate({ size }: { size: number }) {
    this.state.lines = range(size, line);
    text = JSON.stringify(this.state);
  }
}
