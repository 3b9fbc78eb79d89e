// The room of the fixtures `journal`. With `LATER`, it is the game's next version.
import { env, Room, type RoomOptions } from "dunlin";

const OPTIONS: RoomOptions = { saveEvery: 100, expires: 1e12 };

export class Journal extends Room {
  static options = OPTIONS;
  state = { isOriginal: false, removed: "initial" as string | undefined, ...(env.LATER ? { added: "initial" } : {}) };
  messages = { inspect: () => this.state };

  onCreate() {
    this.state.isOriginal = !env.LATER;
    delete this.state.removed;
  }
}
