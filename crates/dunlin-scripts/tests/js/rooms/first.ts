// Rooms that use each hook and method of the API.

import { ApiError, type Client, env, Room, type RoomOptions } from "dunlin";
import { Deck, Pet, PHASE, Player } from "./rules.ts";

type TimerMethod = "setTimer" | "setDeadline" | "setTurnDeadline";

const samples = () => ({
  player: new Player(),
  deck: new Deck([1]),
  at: new Date(0),
  gold: 2n ** 64n,
  cells: Int8Array.of(1, -1),
  bytes: Buffer.from("a"),
  tags: new Set(["b", "a"]),
  ranks: new Map([["zoe", 1], ["__proto__", 2], ["abe", 3]]),
  numbers: [-0, 0.1, undefined, NaN, Infinity],
  missing: undefined,
  cut: "😀".slice(0, 1),
});

export class Table extends Room {
  static options = { maxClients: 2 };

  static onAuth(client: Client, { password }: { password?: string }, method: string) {
    if (password === "old") throw new ApiError(401, "too old", "expired");
    return password === "wrong" ? undefined : { method, role: client.claims.role, at: new Date(7) };
  }

  state = { created: {}, journal: "", notes: [] as unknown[], failures: 0 };
  sync = { notes: () => this.state.notes, samples };
  syncPrivate = { me: (client: Client) => client.userId };

  onCreate({ journal = "", stake = 1 }: { journal?: string; stake?: number }, { isServer, userId }: Client) {
    if (stake < 0) throw new ApiError(400, "negative stake");
    this.state.created = { stake, isServer, userId };
    this.state.journal = journal;
  }

  onJoin(client: Client, { room, mood }: { room: string; mood?: string }, auth: { at: Date }) {
    if (mood === "rude") throw new ApiError(422, "be nice");
    if (mood === "loud") this.broadcast("hello", client.userId);
    if (mood === "shy") client.leave({ afterSync: true });
    return { ...auth, at: auth.at.getTime(), hasKey: room === this.key, others: this.clients.length };
  }

  onLeave(client: Client, why: string) {
    this.state.notes.push(`${client.userId} ${why}, ${this.clients.length} left`);
  }

  async onDispose() {
    if (this.state.journal) await this.call("Office.note", this.state.notes, this.state.journal);
  }

  timers = {
    ring: (data: unknown) => this.state.notes.push(data),
    flaky: () => {
      if (this.state.failures++ === 0) throw new Error("flaky");
      this.state.notes.push("retried");
    },
  };

  messages = {
    samples: () => ({ ...samples(), numbers: samples().numbers.slice(0, 3) }),
    created: () => this.state.created,
    echo: (_: Client, data: unknown) => data,
    greeting: () => env.GREETING,
    clients: (caller: Client) => this.clients.map((each) => [each.userId, each.isConnected, each.sessionId === caller.sessionId]),
    fail: (_: Client, code: number) => {
      this.state.notes.push(code);
      throw code === 500 ? new RangeError("a bug") : new ApiError(code, "not now", "busy");
    },
    slow: async (_: Client, name: string) => {
      this.state.notes.push(name);
      await new Promise((resolve) => setTimeout(resolve, 20));
      this.state.notes.push(name);
    },
    announce: (client: Client, event: string) => {
      this.broadcast(event, "last", { afterSync: true });
      this.broadcast(event, "others", { except: client });
      client.send(event, new Set(["you"]));
      this.broadcast(event);
    },
    kick: (_: Client, userId: string) => {
      this.state.notes.push("kick");
      this.clients.find((client) => client.userId === userId)?.leave({ afterSync: true });
      return this.clients.length;
    },
    confide: (_: Client, outsider: string) => {
      this.clients.find((client) => client.userId === outsider)?.leave();
      this.state.notes.push("secret");
    },
    kickTwice: (_: Client, [userId, afterSync]: [string, boolean]) => {
      const client = this.clients.find((other) => other.userId === userId)!;
      client.leave({ afterSync });
      client.leave({ afterSync: !afterSync });
      this.state.notes.push("kick");
    },
    schedule: (_: Client, [method, name, ms, data]: [TimerMethod, string, number, unknown?]) => {
      const earliest = this.time + ms;
      const due = this[method](name, ms, data) ?? this.dueTime(name)!;
      return due >= earliest;
    },
    scheduleOdd: (_: Client, name: keyof ReturnType<typeof samples>) => {
      try {
        this.setTimer("ring", 60_000, { value: samples()[name] });
        return "accepted";
      } catch (error) {
        return String(error);
      }
    },
    cancel: (_: Client, name: string) => [typeof this.dueTime(name), this.cancelTimer(name)],
    list: (_: Client, isListed: boolean) => {
      this.setInfo({ modes: new Set(["fast"]) });
      this.setListed(isListed);
    },
    resize: (_: Client, count: number) => this.setMaxClients(count),
    note: (_: Client, note: unknown) => this.call("Office.note", note, this.state.journal),
    noteLater: () => {
      this.call("Office.note", "later", this.state.journal).then(() => this.state.notes.push("noted"));
    },
    end: () => {
      this.state.notes.push("end");
      this.end();
      return "bye";
    },
  };
}

/** It keeps gold both by user and, mistakenly, by session. */
export class Mine extends Room {
  static options: RoomOptions = { maxClients: 2, rejoin: 0 };

  state = { notes: [] as string[], gold: new Map<string | undefined, number>() };
  sync = { notes: () => this.state.notes };
  syncPrivate = { gold: ({ userId, sessionId }: Client) => [userId, sessionId].map((id) => this.state.gold.get(id) ?? 0) };
  messages = {
    dig: ({ userId, sessionId }: Client) => {
      for (const id of [userId, sessionId]) this.state.gold.set(id, 1);
    },
  };

  onJoin(client: Client, { tool }: { tool?: string }) {
    this.state.notes.push(`${client.userId} with ${tool}`);
  }

  onLeave(client: Client, why: string) {
    this.state.notes.push(`${client.userId} ${why}`);
  }
}

export class GuardedMine extends Mine {
  static options: RoomOptions = { maxClients: 2 };
}

export class Office extends Room {
  state = { notes: [] as unknown[] };
  sync = { notes: () => this.state.notes };
  messages = {
    note: (client: Client, note: unknown) => {
      if (note === "spam") throw new ApiError(429, "no spam", "spam");
      this.state.notes.push(note);
      return { isServer: client.isServer };
    },
    open: (_: Client, [service, options]: [string, unknown]) => this.call(`${service}.create`, options),
    lookUp: async (_: Client, [service, key]: [string, string]) => {
      const rooms = await this.listRooms(service);
      return rooms.find((room) => room.key === key);
    },
  };
}

export class Race extends Room {
  static options = { tickRate: 60, serverCreates: true };

  state = { ticks: 0, tickMs: 0, steps: [] as unknown[] };
  sync = { tickMs: () => this.state.tickMs, steps: () => this.state.steps };

  onInput(client: Client, meters: number, ms: number) {
    if (meters < 0) throw new ApiError(400, "wrong way");
    this.state.steps.push([client.userId, meters.toFixed(), ms]);
  }

  onTick(ms: number) {
    this.state.ticks++;
    this.state.tickMs = ms;
  }
}

export class Saga extends Room {
  static known: object = { Player, PHASE, Deck: Deck.stored };

  state = {
    hero: new Player(),
    deck: new Deck([1, 2, 3]),
    phase: PHASE.wait,
    at: new Date(0),
    cells: new BigInt64Array(1),
    owner: this as Room,
    pet: undefined as Pet | undefined,
    spell: undefined as unknown,
    bonus: 1 as number | undefined,
  };

  messages = {
    play: () => {
      const { state } = this;
      const flags = { wasPlaying: state.phase === PHASE.play, hadBonus: "bonus" in state, isOwner: Object.is(state.owner, this) };
      state.phase = PHASE.play;
      delete state.bonus;
      return [state.hero.win(), state.deck.draw(), state.at.setTime(state.at.getTime() + 5), ++state.cells[0], flags];
    },
    adopt: () => {
      this.state.pet ??= new Pet();
      return [this.state.pet.greet(), this.state.hero.wins];
    },
    enchant: () => {
      this.state.spell = () => 1;
    },
    spell: () => this.state.spell,
  };
}
