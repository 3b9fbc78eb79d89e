// The rooms of the fixtures `struck`. With `LATER`, it is the game's next version, which has no loop.
import { type Client, env, Room, type RoomOptions } from "dunlin";

const OPTIONS: RoomOptions = { saveEvery: 100, rejoin: 3_600_000, expires: 1e12 };

export class Mill extends Room {
  static options = OPTIONS;
  state = { sacks: 0 };
  messages = {
    grind: () => ++this.state.sacks,
    jam: () => {
      while (!env.LATER);
    },
  };
}

export class Parcel extends Room {
  static options = OPTIONS;
  state = { sender: "", kept: new Uint8Array(), rung: [] as unknown[] };
  timers = {
    ring: ({ name, bytes }: { name: string; bytes: Uint8Array }) =>
      this.state.rung.push([name, bytes.constructor.name, [...bytes], env.LATER ? "later" : "too early"]),
  };
  messages = {
    pack: (client: Client, ms: number) => {
      Object.assign(this.state, { sender: client.userId, kept: new Uint8Array([0, 1, 255]) });
      this.setTimer("ring:timer", ms, { name: "timer", bytes: new Uint8Array([2, 254]) });
      this.setTurnDeadline("ring:turn", ms, { name: "turn", bytes: new Uint8Array([3, 253]) });
    },
    inspect: () => ({ ...this.state, kept: [...this.state.kept] }),
  };
}
