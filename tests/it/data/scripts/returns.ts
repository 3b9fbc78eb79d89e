// The room of the fixtures `returns`.
import { type Client, Room, type RoomOptions } from "dunlin";

export class Duel extends Room {
  static options: RoomOptions = { queues: { ranked: {} }, rejoin: 3_600_000, saveEvery: 100, expires: 1e12 };

  static onAuth(_: Client, options: { isBanned?: boolean }) {
    return !options?.isBanned;
  }

  onMatchStart() {}
}
