// The rooms of slow.mjs, for both script engines.
import { type Client, Room } from "dunlin";

export class Match extends Room {
  state = { ticks: 0, tickMs: 0 };

  messages = {
    ticks: () => this.state.ticks,
    slowDown: (_: Client, tickMs: number) => void (this.state.tickMs = tickMs),
  };

  onTick() {
    this.state.ticks++;
    for (const end = Date.now() + this.state.tickMs; Date.now() < end; );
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
