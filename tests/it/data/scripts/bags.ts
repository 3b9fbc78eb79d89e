// The rooms of the fixtures `bags`. With `LATER`, it is the game's next version.
import { env, Room, type RoomOptions } from "dunlin";

const OPTIONS: RoomOptions = { saveEvery: 100, expires: 1e12 };

/** Its next version adds a field. */
export class Bag extends Room {
  static options = OPTIONS;
  state = { bag: { gold: 0, pocket: { keys: 0 } }, ...(env.LATER ? { added: "initial" } : {}) };
  messages = { inspect: () => this.state };

  onCreate() {
    if (!env.LATER) this.state.bag = { gold: 100, pocket: { keys: 3 } };
  }
}

class GoldPurse extends Room {
  static options = OPTIONS;
  state = { purse: { gold: 0 } };
}

class CoinPurse extends Room {
  static options = OPTIONS;
  state = { purse: { coins: 0 } };
}

/** Its next version renames a nested field, and forgets to migrate it. */
export const Purse = env.LATER ? CoinPurse : GoldPurse;
