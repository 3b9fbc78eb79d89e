// The rooms of handles.test.js. They use each other's types.

import { ApiError, channels, type Client, Room, type RoomOptions, rooms, users } from "dunlin";

type Result = { match: string; winner: string };

export class League extends Room {
  state = { results: [] as Result[] };
  messages = {
    challenge: async (client: Client, rival: string) => {
      const match = await rooms.create(Match, { league: this.key, stake: 3 });
      const reached = await users.push(rival, "challenged", { by: client.userId, match: match.key });
      return { key: match.key, reached, stake: await match.call("stake") };
    },
    reopen: async (_: Client, key: string) => (await rooms.open(Match, key, { league: this.key, stake: 9 })).call("stake"),
    raise: (_: Client, [key, by]: [string, number]) => rooms.get(Match, key).call("raise", { by }),
    matches: async () => (await rooms.list(Match)).filter(({ info }) => info.league === this.key).map(({ key }) => key),
    saved: () => rooms.saved(Match),
    results: () => this.state.results,
    seats: (_: Client, userId: string) => users.rooms(userId, Match),
    online: (_: Client, userId: string) => users.online(userId),
    ban: (_: Client, userId: string) => users.kick(userId, "cheating"),
    recheck: (_: Client, userId: string) => users.recheck(userId),
    announce: (_: Client, [channel, text, id]: [string, string, string?]) => channels.publish(channel, "news", text, { id }),
    register: async (_: Client, [guestId, userId]: [string, string]) => {
      for (const { key } of await users.rooms(guestId, Solo)) await rooms.get(Solo, key).call("rename", userId);
      await users.recheck(guestId);
    },
    own: (): Promise<unknown> => rooms.get(League, this.key).call("results"),
  };
  serverMessages = {
    report: async (result: Result) => {
      this.state.results.push(result);
      await channels.publish(`news:${this.key}`, "news", new Map([["winner", result.winner]]));
    },
  };
}

export class Match extends Room<{ league: string }> {
  static options: RoomOptions = { serverCreates: true };
  state = { league: "", stake: 0 };
  messages = {
    stake: () => this.state.stake,
    win: async (client: Client) => {
      await rooms.get(League, this.state.league).call("report", { match: this.key, winner: client.userId! });
      this.end();
    },
    // The league calls back while this room is still waiting for it.
    boast: () => {
      rooms.get(League, this.state.league).call("raise", [this.key, 1]).then((raised) => this.broadcast("raised", raised.stake));
    },
  };
  serverMessages = {
    raise: ({ by }: { by: number }) => {
      if (by <= 0) throw new ApiError(422, "raise by more than 0", "too_low");
      this.state.stake += by;
      return { stake: this.state.stake, by: new Set([by]) };
    },
  };

  onCreate({ league, stake }: { league: string; stake: number }) {
    this.state = { league, stake };
    this.setInfo({ league });
  }
}

/** Follows the manual's advice for a guest who registers. */
export class Solo extends Room {
  static options: RoomOptions = { maxClients: 1 };
  state = { player: "", forfeits: 0 };
  messages = { state: () => this.state };
  serverMessages = { rename: (to: string) => (this.state.player = to) };

  onJoin({ userId }: Client) {
    this.state.player ||= userId!;
    if (userId !== this.state.player) throw new ApiError(403, "this isn't your game");
  }

  onLeave({ userId }: Client) {
    if (userId === this.state.player) this.state.forfeits++;
  }
}
