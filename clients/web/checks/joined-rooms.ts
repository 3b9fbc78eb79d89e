// joined-rooms.ts: the rooms that room.test.js joins.
import { type Client, type LeaveReason, Room } from "dunlin";

export class Duel extends Room {
  static options = { maxClients: 2, publicList: true };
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
