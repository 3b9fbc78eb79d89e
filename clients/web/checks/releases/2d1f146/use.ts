// use.ts: a program for the types of 2d1f146. Frozen: if it stops compiling, fix the types.
import { connect } from "@dunlin/client";
import { type AnyItem, type EventItem, subscribe } from "@dunlin/client/channels";
import { type UseChannelOptions, type UsedChannel, useChannel } from "@dunlin/client/react";
import { sync } from "@dunlin/client/sync";
import type { Api } from "./api.js";

type Events = Api["channels"]["chat"]["events"];
declare function show(text: string): void;
const client = connect<Api>("/");
const pond = subscribe(client, "chat:pond");

function render(item: AnyItem<Events>): string {
  if (item.from !== undefined) return item.from;
  return item.event === "onLine" ? item.body.text : item.body.title;
}
pond.onItem(render);
pond.onItem((item) => item.from === undefined && item.event === "onTopic" && show(item.body.title));
export const items: AnyItem<Events>[] = (await pond.history({ after: "1-1" })).items;
pond.onErased(({ positions }) => positions.map((position) => position.length));
pond.onCut(() => pond.pass("typing").then(() => pond.updateInfo({ name: null })));

export function useLines(options: UseChannelOptions<AnyItem<Events>>) {
  const all = useChannel(client, "chat:pond", options);
  const { isCut, retry }: UsedChannel<unknown, AnyItem<Events>> = all;
  if (isCut satisfies boolean) retry();
  all.items.map(render);
  const lines = useChannel(client, "chat:pond", { events: ["onLine"], onItem: ({ body }) => body.tags.map((tag) => tag.length) });
  // @ts-expect-error: the body has no such field.
  lines.items.map(({ body }) => body.title);
  return lines satisfies { items: readonly EventItem<Events, "onLine">[]; isCut: boolean; retry: () => void };
}

export function useEvent<E extends keyof Events>(event: E) {
  const { items, isCut, retry } = useChannel(client, "chat:pond", { events: [event] });
  if (isCut) retry();
  return items.map((item) => item.position);
}

const board = sync(client, "Board.join", "pond", { tied: true });
board.each((state) => state.cards, { key: (card) => card.length, added: (card, key) => show(card + key.toFixed()) });
board.each((state) => state.cards, { key: undefined, added: (card, index) => show(card + index.toFixed()) });
board.now()?.toFixed();
if (client.isOutdated) client.tie("Board")();

let stop = client.stay("Board.join", "pond", () => {});
stop.repeat();
stop = () => {};
export const maybe: (() => void) | null = client.stay("Board.join", "pond", () => {});
export const effect: () => void | (() => void) = () => client.stay("Board.join", "pond", () => {});
