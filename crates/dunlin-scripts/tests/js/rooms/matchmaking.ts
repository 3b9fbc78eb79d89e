// Rooms that players find, queue for and watch. They run on both engines.

import { ApiError, type Client, type LeaveReason, type Lineup, Room } from "dunlin";

/** It has no code for matchmaking. */
export class Pair extends Room {
  static options = { maxClients: 2 };

  sync = { users: () => this.clients.map((client) => client.userId).sort() };
}

export class Ranked extends Room {
  static options = { queues: { solo: {} }, maxSpectators: 1 };

  static onAuth(client: Client, _options: unknown, method?: string) {
    return `${client.userId} ${method}` !== "eve watch";
  }

  static ratingOf(client: Client) {
    return Number(client.claims.rating ?? 0);
  }

  state = { notes: [] as string[] };
  sync = { notes: () => this.state.notes };
  syncPrivate = { name: (client: Client) => client.userId };
  messages = { shout: (_: Client, text: string) => this.broadcast("news", text) };

  onCreate({ mode }: { mode?: string }, caller?: Client) {
    this.state.notes.push(`${mode} by ${caller?.isServer ? "the server" : "a client"}`);
  }

  onJoin(client: Client) {
    if (client.userId === "cheat" && this.state.notes.includes("cheat closed")) throw new ApiError(409, "forfeited");
  }

  onMatchStart({ teams }: Lineup) {
    const players = teams.flat().map(({ userId, rating }) => `${userId} ${rating}`);
    this.state.notes.push(`${players.sort().join(", ")} with ${this.clients.length}`);
    // Its players must still be able to return.
    this.setMaxClients(0);
  }

  onLeave(client: Client, why: LeaveReason) {
    this.state.notes.push(`${client.userId} ${why}`);
  }
}
