// rooms.ts: the classes from which page.ts infers its types.
import { type Client, Room, type RoomOptions } from "dunlin";

type Json = string | number | Json[] | { [key: string]: Json };

class Hero {
  at: [number, number] = [0, 0];
  move() {}
  toJSON() {
    return { at: this.at };
  }
}

class Spy {
  name = "";
  private cover = "";
}

class Guard {
  name = "";
  patrol() {}
}

class Deck {
  cards = [1, 2];
  toJSON() {
    return { size: this.cards.length };
  }
}

export abstract class Base extends Room {}

export class Duel extends Base {
  static options = { maxClients: 2, publicList: true };
  declare events: { over: { winners: Set<string> } };
  state = { heroes: new Map<number, Hero>(), deck: new Deck(), notes: [] as Json };
  sync = {
    heroes: () => this.state.heroes,
    deck: () => this.state.deck,
    notes: () => this.state.notes,
    cells: (): (number | undefined)[] => [],
    kinds: () => ({ date: new Date(), big: 1n, bytes: new Uint8Array(), set: new Set<string>() }),
  };
  syncPrivate = { name: (client: Client) => client.userId };
  messages = {
    pick: async (_client: Client, hand: "rock" | "paper") => new Set([hand]),
    say: (_client: Client, _text: unknown) => {},
    raise: (_client: Client, amount = 1) => amount,
    voice: (_client: Client, sound: Uint8Array) => ({ sound, whole: new ArrayBuffer(1), levels: new Float32Array() }),
    instances: () => ({ spy: new Spy(), guard: new Guard() }),
    resign: () => this.end(),
  };

  static onAuth(_client: Client, options: { token: string }) {
    return options.token;
  }

  onCreate(_options: { rounds: number }) {}

  onJoin(_client: Client, _options: { color?: string }) {
    return 7;
  }

  onInput(_client: Client, _input: { x: number }) {}
}

export class Rematch extends Duel {}

export class Bare extends Room {}

export class Loose extends Room {
  static options: RoomOptions = {};
  messages = { list: () => this.key };

  static onAuth(_client: Client, _options: any) {
    return true;
  }

  onJoin(_client: Client, _options: { color?: string }) {}
}

export { Hero };
export const LIMIT = 3;
