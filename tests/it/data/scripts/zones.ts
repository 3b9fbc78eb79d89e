// The rooms of the fixtures `zones`. With `LATER`, it is the game's next version, which doesn't fail.
import { type Client, env, type LeaveReason, type Lineup, Room, type RoomOptions, rooms } from "dunlin";

const REJOIN = 3_600_000;

/** It outlives its members. Its leave hook gives each of them a list of seats. */
export class Zone extends Room {
  static options: RoomOptions = { saveEvery: 100, rejoin: REJOIN, expires: 1e12, lingers: 1e12 };
  state = { left: [] as string[][], presence: [] as string[][], ...(env.LATER ? { added: "initial" } : {}) };
  sync = { left: () => this.state.left };
  messages = { inspect: () => this.state, finish: () => this.end() };

  onLeave(client: Client, why: LeaveReason) {
    this.state.left.push([client.userId!, why]);
  }

  onDrop(client: Client) {
    this.state.presence.push([client.userId!, "dropped"]);
  }

  onReconnect(client: Client) {
    this.state.presence.push([client.userId!, "back"]);
  }
}

/** `find` opens it, and it ends with its last member. */
export class Table extends Room {
  static options: RoomOptions = { rejoin: REJOIN };
  state = { isOriginal: false };
  messages = {
    hide: () => this.setListed(false),
    inspect: () => ({ ...this.state, users: this.clients.map((client) => client.userId) }),
    listed: async () => (await this.listRooms("Table")).map(({ key }) => key),
    fire: () => rooms.open("Kiln", "pond").then(() => null),
  };

  onCreate() {
    this.state.isOriginal = !env.LATER;
  }
}

/** Its match has all its players, but hasn't started. */
export class Duel extends Room {
  static options: RoomOptions = { queues: { ranked: {} }, rejoin: REJOIN, saveEvery: 100, expires: 1e12 };
  state = { players: [] as string[] };
  messages = { inspect: () => this.state };

  onMatchStart({ teams }: Lineup) {
    if (!env.LATER) throw new Error("too early");
    this.state.players = teams.flatMap((team) => team.map((player) => player.userId)).sort();
  }
}

/** It fails before any client has entered it. */
export class Kiln extends Room {
  onCreate() {
    while (!env.LATER);
  }
}
