// Rooms that show and react to who is connected. They run on both engines.

import { type Client, Room, type RoomOptions } from "dunlin";

/** It has no hooks and no state, so only a change of its clients can update its parts. */
export class Porch extends Room {
  sync = {
    away: () => this.clients.filter((client) => !client.isConnected).map((client) => client.userId),
    time: () => this.time,
    due: () => this.dueTime("ring") !== undefined,
  };
  syncPrivate = { others: (me: Client) => this.clients.filter((client) => client !== me && client.isConnected).length };
  timers = { ring() {} };
  messages = { ring: (_: Client, ms: number) => this.setTimer("ring", ms) };
}

/** Its rare tick computes the parts ahead of their round. */
export class SlowPorch extends Room {
  static options = { tickRate: 0.01 };

  syncPrivate = { away: () => this.clients.filter((client) => !client.isConnected).map((client) => client.userId) };

  onTick() {}
}

export class Duel extends Room {
  state = { notes: [] as string[], forfeitMs: 600_000 };
  sync = { notes: () => this.state.notes, isPaused: () => this.dueTime("forfeit") !== undefined };
  messages = { notes: () => this.state.notes };
  timers = {
    forfeit: (userId: string) => {
      for (const client of this.clients) if (client.userId === userId) client.leave();
    },
  };

  onCreate({ forfeitMs = 600_000 }: { forfeitMs?: number }) {
    this.state.forfeitMs = forfeitMs;
  }

  async onDrop(client: Client) {
    await Promise.resolve();
    this.state.notes.push(`${client.userId} dropped, ${client.isConnected}`);
    this.setTimer("forfeit", this.state.forfeitMs, client.userId);
    if (client.userId === "bug") throw new Error("a bug in onDrop");
  }

  onReconnect(client: Client) {
    this.state.notes.push(`${client.userId} is back, ${client.isConnected}`);
    this.cancelTimer("forfeit");
  }

  onLeave(client: Client, why: string) {
    if (why !== "replaced") this.state.notes.push(`${client.userId} ${why}`);
  }
}

export class Arena extends Room {
  static options: RoomOptions = { maxClients: 4, serverCreates: true };

  state = { locksAt: 0 };
  messages = {
    resize: (_: Client, count: number) => this.setMaxClients(count),
    kick: (_: Client, userId: string) => this.clients.find((client) => client.userId === userId)?.leave(),
  };
  sync = { count: () => this.clients.length };

  onCreate({ locksAt = 0 }: { locksAt?: number }) {
    this.state.locksAt = locksAt;
    this.setInfo({ key: this.key });
  }

  onJoin() {
    if (this.clients.length + 1 === this.state.locksAt) this.setMaxClients(0);
  }
}

export class Office extends Room {
  messages = { open: (_: Client, [service, options]: [string, unknown]) => this.call(`${service}.create`, options) };
}
