// Tables that users find, and a console whose messages each use one of the handles.
import { type Client, Room, rooms, users } from "dunlin";

export class Table extends Room {
  static options = { maxClients: 1, publicList: true, saveEvery: 2000 };
  messages = { rename: (_: Client, info: object) => this.setInfo(info) };
  serverMessages = { ping: () => 1 };

  onJoin(client: Client) {
    return client.userId;
  }
}

export class Zone extends Room {
  onJoin() {}

  onLeave() {}
}

/** The last response, which the baseline sends again. */
let last: unknown = null;

const ACTIONS: Record<string, (argument: any) => Promise<unknown>> = {
  kick: (user) => users.kick(user, "banned"),
  rooms: (user) => users.rooms(user),
  list: (limit) => rooms.list(Table, { limit }),
  saved: (limit) => rooms.saved(Table, { limit }),
  call: (key) => rooms.get(Table, key).call("ping"),
};

export class Console extends Room {
  messages = {
    act: async (_: Client, [name, argument]: [string, unknown]) => (last = await ACTIONS[name](argument)),
    repeat: () => last,
    me: (client: Client) => client.userId,
  };
}
