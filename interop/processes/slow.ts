// The rooms of slow.mjs, for both script engines.
import { type Client, Room } from "dunlin";

function compute(ms: number) {
  for (const end = Date.now() + ms; Date.now() < end; );
}

export class Match extends Room {
  state = { ticks: 0, tickMs: 0, isAsync: false };

  messages = {
    ticks: () => this.state.ticks,
    computeAfterAwait: () => void (this.state.isAsync = true),
    slowDown: (_: Client, tickMs: number) => void (this.state.tickMs = tickMs),
  };

  onTick() {
    this.state.ticks++;
    if (this.state.isAsync) return Promise.resolve().then(() => compute(this.state.tickMs));
    return compute(this.state.tickMs);
  }
}

export class Quest extends Room {
  state = { map: "" };

  messages = {
    sabotage: () => {
      for (;;);
    },
  };

  onCreate({ map }: { map: string }) {
    this.state.map = map;
    while (map === "loop on creation");
  }

  onTick() {
    while (this.state.map === "loop in tick");
  }
}
