// use.ts: generated types as a program uses them. generated.test.js writes api.ts from the document of interop/typed, and checks this file.
import { connect } from "@dunlin/client";
import { subscribe } from "@dunlin/client/channels";
import { useChannel, useSync, useSynced } from "@dunlin/client/react";
import { sync } from "@dunlin/client/sync";
import { API_ID, type Api, type Player, isError } from "./api.js";

/** Compiles only if the argument has exactly the type `T`, and so not `any`. */
declare function exactly<T>(): <U>(value: U, ...proof: (<V>() => V extends T ? 1 : 2) extends <V>() => V extends U ? 1 : 2 ? [] : [never]) => void;

const client = connect<Api>("/", { api: API_ID });

const value = await client.request("Values.random", 7, { timeout: 100 });
exactly<string | null>()(value.note);
exactly<boolean>()(value.is_open); // uses is_open
if (value.figure.kind === "circle") exactly<number>()(value.figure.radius);
await client.request("Values.echo", value);
await client.request("Board.create");
(await client.request("Values.untyped")).anything;
// @ts-expect-error: the body is missing.
client.request("Values.random");
// @ts-expect-error: internal routes do not exist for clients.
client.request("Values.reset");

client.notify("Values.forecast");
client.notify("Table.play", { Bid: 3 });
// @ts-expect-error: a point has two numbers.
client.notify("Table.walk", [1]);

try {
  await client.request("Table.join", { tableKey: "pond", name: "ann" }); // uses tableKey
} catch (error) {
  if (isError(error, "Table.join", 1002)) exactly<number>()(error.details.seats); // uses seats
  // @ts-expect-error: the route has no such error.
  isError(error, "Board.join", 1002);
}

client.on("onLine", (line) => exactly<string>()(line.text)); // uses text
client.on("push:state", (weather) => exactly<string>()(weather));
client.on("state", ({ retryIn }) => exactly<number | null>()(retryIn));

client.stay("Board.create", undefined, (key) => exactly<string>()(key));
client.stay("Values.random", 7, () => {});
// @ts-expect-error: the route enters no room.
client.stay("Table.play", "Pass", () => {});

declare const join: Api["requests"]["Table.join"]["in"];
const table = sync(client, "Table.join", join, { entered: (id) => exactly<string>()(id) });
table.each((state) => state.players, { added: (player) => [exactly<Player>()(player), client.notify("Table.walk", player.at)] });
table.watch((state) => exactly<number>()(state.players.ann.points), () => {}); // uses points
// @ts-expect-error: synchronized values are read-only.
table.value!.players.ann.at[0] = 1;
// @ts-expect-error: the route enters no room.
sync(client, "Table.peek", "pond");
exactly<number | undefined>()(sync(client, "Board.create").value?.visits); // uses visits

const news = subscribe(client, `news:${value.letter}`, { last: 5 });
news.on("onLine", ({ from }) => exactly<string>()(from));
news.presence().each((state) => state.members, { added: ({ name }) => exactly<string | undefined>()(name) });
// @ts-expect-error: the namespace has no such event.
news.on("onLien", () => {});
// Settings can add namespaces, which have no types.
subscribe(client, "other:all").on("anything", (body) => body.anything);

news.onItem((item) => item.from === undefined && item.event === "onLine" && exactly<string>()(item.body.from));
news.updateInfo({ name: null });
// @ts-expect-error: the info has no such field.
news.updateInfo({ nmae: "ann" });

export function Lines() {
  const { items } = useChannel(client, "news:all", { events: ["onLine"], onItem: ({ body }) => exactly<string>()(body.from) });
  // @ts-expect-error: the body has no such field.
  items.map(({ body }) => body.noSuchField);
  // @ts-expect-error: the namespace has no such event.
  useChannel(client, "news:all", { events: ["onLien"] });
  for (const item of useChannel(client, "news:all").items) {
    // @ts-expect-error: the body of the application's item has no such field.
    if (item.from === undefined) void item.body.noSuchField;
    // The body of a client's item is unchecked.
    void item.body.anything;
  }
  return items.map(({ body }) => exactly<string>()(body.from));
}

export function Round() {
  useChannel(client, "news:all").channel?.on("onLine", ({ from }) => exactly<string>()(from));
  return exactly<number | undefined>()(useSynced(useSync(client, "Table.join", join), (state) => state.round));
}
