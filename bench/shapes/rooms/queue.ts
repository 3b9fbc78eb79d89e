// A queue whose players never meet, because no two have the same rating.
import { Room } from "dunlin";

export class Duel extends Room {
  static options = { queues: { ranked: { range: 0, rangePerSecond: 0 } } };

  static ratingOf() {
    return Math.random() * 1e9;
  }

  onMatchStart() {}
}
