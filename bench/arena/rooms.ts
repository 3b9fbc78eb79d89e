// The game of bench/src/game/arena.rs as scripted rooms.
import { type Client, Room } from "dunlin";

type Input = { number: number; dx: number; dy: number };
type Player = { x: number; y: number; dx: number; dy: number; input: number; gaps: number };

/** Takes each input as a message, as the other servers do. */
export class Arena extends Room {
  static options = { tickRate: 20, gathers: true };
  state = { players: new Map<string, Player>() };
  sync = { players: () => this.state.players };
  messages = { steer: (client: Client, input: Input) => this.steer(client, input) };

  onCreate() {
    const [, bots = 0, still = 0] = this.key.split("+").map(Number);
    for (let bot = 1; bot <= bots; bot += 1) {
      this.state.players.set(String(bot), { x: 0, y: 0, dx: 0.37, dy: -0.21, input: 0, gaps: 0 });
    }
    for (let id = bots + 1; id <= bots + still; id += 1) {
      this.state.players.set(String(id), { x: id + 0.5, y: id + 0.25, dx: 0, dy: 0, input: 0, gaps: 0 });
    }
  }

  onJoin(client: Client) {
    this.state.players.set(client.sessionId, { x: 0, y: 0, dx: 0, dy: 0, input: 0, gaps: 0 });
    return client.sessionId;
  }

  onLeave(client: Client) {
    this.state.players.delete(client.sessionId);
  }

  onTick(_ms: number) {
    for (const player of this.state.players.values()) {
      player.x += player.dx;
      player.y += player.dy;
    }
  }

  steer(client: Client, input: Input) {
    const player = this.state.players.get(client.sessionId);
    if (!player) return;
    if (input.number !== player.input + 1) player.gaps += 1;
    player.input = input.number;
    player.dx = input.dx;
    player.dy = input.dy;
  }
}

/** Takes inputs as a game with prediction does: they are buffered outside the script until their tick. */
export class Predicted extends Arena {
  onInput(client: Client, input: Input) {
    this.steer(client, input);
  }
}
