// exact.ts: code for 2d1f146 that contradicts ../84bf08c/use.ts, and so needs `exactChannels`. Frozen: do not edit.
import { connect } from "@dunlin/client";
import { type EventItem, subscribe } from "@dunlin/client/channels";
import { useChannel } from "@dunlin/client/react";
import type { Api } from "./api.js";

const client = connect<Api>("/");

subscribe(client, "chat:pond").onItem((item) => {
  if (item.from !== undefined) return;
  item satisfies EventItem<Api["channels"]["chat"]["events"]>;
  // @ts-expect-error: only one of the events has this field.
  item.body.text;
  if (item.event === "onLine") item.body.tags.map((tag) => tag.length);
  else if (item.event !== "onTopic") item satisfies never;
});

export const useStatus = (): { isCut: boolean; retry: () => void } => useChannel(client, "chat:pond");
