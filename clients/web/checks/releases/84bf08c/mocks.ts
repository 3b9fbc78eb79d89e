// mocks.ts: mocks with exactly the members that 84bf08c has. They need `partialHandles`. Frozen: do not edit.
import type { Client } from "@dunlin/client";
import type { Channel } from "@dunlin/client/channels";
import { useSyncStatus, useSynced } from "@dunlin/client/react";
import type { Synced } from "@dunlin/client/sync";

type Mock<Members extends string> = Record<Members, any>;

export const client: Client = {} as Mock<
  "state" | "reason" | "rtt" | "handshake" | "ready" | "request" | "notify" | "stay" | "ping" | "check" | "on" | "callListener" | "close"
>;
export const room: Synced<number> = {} as Mock<"value" | "time" | "status" | "isLive" | "subscribe" | "watchStatus" | "watch" | "each" | "close">;
export const channel: Channel = {} as Mock<
  "name" | "position" | "status" | "on" | "onClient" | "onItem" | "watchStatus" | "presence" | "setInfo" | "send" | "history" | "members" | "close"
>;
export const useMocks = () => [useSynced(room), useSyncStatus(channel)];
