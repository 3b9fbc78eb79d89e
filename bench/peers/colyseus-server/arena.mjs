// Colyseus' side of the game with synchronized state. bench/src/game/arena.rs is dunlin's side.
import { Room } from "@colyseus/core";
import { schema, t } from "@colyseus/schema";

import { World } from "../../arena/world.mjs";
import { TICK_MS } from "../game.mjs";

const Player = schema(
  { x: t.float32(), y: t.float32(), dx: t.float32(), dy: t.float32(), input: t.uint32(), gaps: t.uint32() },
  "Player",
);
const State = schema({ players: t.map(Player) }, "State");

export class Arena extends Room {
  state = new State();

  /** @param {{ key: string }} options */
  onCreate({ key }) {
    const [, bots = 0, still = 0] = key.split("+").map(Number);
    for (let bot = 1; bot <= bots; bot += 1) {
      this.state.players.set(String(bot), new Player({ x: 0, y: 0, dx: 0.37, dy: -0.21, input: 0, gaps: 0 }));
    }
    for (let id = bots + 1; id <= bots + still; id += 1) {
      this.state.players.set(String(id), new Player({ x: id + 0.5, y: id + 0.25, dx: 0, dy: 0, input: 0, gaps: 0 }));
    }
    this.onMessage("steer", (client, input) => {
      const player = this.state.players.get(client.sessionId);
      if (!player) return;
      if (input.number !== player.input + 1) player.gaps += 1;
      player.input = input.number;
      player.dx = input.dx;
      player.dy = input.dy;
    });
    this.setTimestep(() => this.tick(), TICK_MS);
  }

  tick() {
    this.state.players.forEach((player) => {
      player.x += player.dx;
      player.y += player.dy;
    });
  }

  /** @param {import("@colyseus/core").Client} client */
  onJoin(client) {
    this.state.players.set(client.sessionId, new Player({ x: 0, y: 0, dx: 0, dy: 0, input: 0, gaps: 0 }));
  }

  /** @param {import("@colyseus/core").Client} client */
  onLeave(client) {
    this.state.players.delete(client.sessionId);
  }
}

/** The arena with bots that collide. */
export class Physics extends Arena {
  /** @type {World | undefined} */
  #world;

  /** @param {{ key: string }} options */
  onCreate(options) {
    super.onCreate(options);
    this.#world = new World([...this.state.players.values()]);
  }

  tick() {
    super.tick();
    this.#world?.advance(TICK_MS);
  }
}
