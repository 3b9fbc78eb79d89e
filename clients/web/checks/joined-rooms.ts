// joined-rooms.ts: the rooms that room.test.js joins.
import { type Client, type LeaveReason, Room } from "dunlin";

export class Duel extends Room {
  static options = { maxClients: 2, maxSpectators: 10, publicList: true };
  state = { moves: [] as string[], leaves: [] as string[], winner: "" };
  sync = {
    moves: () => this.state.moves,
    leaves: () => this.state.leaves,
    winner: () => this.state.winner,
    users: () => this.clients.map((client) => client.userId),
  };
  messages = {
    move: (_client: Client, move: string) => this.state.moves.push(move),
    shout: (_client: Client, text: string) => this.broadcast("heard", text),
    kick: (client: Client) => this.clients.find((other) => other.userId !== client.userId)?.leave(),
    win: (client: Client) => {
      this.state.winner = client.userId!;
      this.broadcast("heard", "over", { afterSync: true });
      this.end();
    },
  };

  onJoin(client: Client) {
    client.send("heard", "welcome");
    return client.userId;
  }

  onLeave(_client: Client, why: LeaveReason) {
    this.state.leaves.push(why);
  }
}

export class Table extends Duel {}

export class Arena extends Room {
  static options = { maxClients: 4, queues: { solo: { teams: 2, teamSize: 1 }, pairs: { teams: 2, teamSize: 2 } } };
  state = { moves: [] as string[], leaves: [] as string[], teams: [] as string[][] };
  sync = {
    moves: () => this.state.moves,
    leaves: () => this.state.leaves,
    teams: () => this.state.teams,
    users: () => this.clients.map((client) => client.userId),
  };
  messages = { move: (_client: Client, move: string) => this.state.moves.push(move) };

  onJoin(client: Client) {
    return client.userId;
  }

  onMatchStart({ teams }: { teams: { userId: string }[][] }) {
    this.state.teams = teams.map((team) => team.map(({ userId }) => userId));
  }

  onLeave(_client: Client, why: LeaveReason) {
    this.state.leaves.push(why);
  }
}

export class Court extends Arena {}

/** It syncs nothing. */
export class Radio extends Room {
  messages = {
    shout: (_client: Client, text: string) => this.broadcast("heard", text),
    stop: () => this.end(),
  };
}
