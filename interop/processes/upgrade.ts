// The room of upgrade.mjs, which both releases run.
import { Room } from "dunlin";

export class Tally extends Room {
  static options = { saveEvery: 200 };
  state = { count: 0 };

  messages = {
    add: () => ++this.state.count,
  };
}
