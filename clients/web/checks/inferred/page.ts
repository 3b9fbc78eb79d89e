// page.ts: what `InferApi` accepts and rejects. It is checked, not run.
import { connect } from "@dunlin/client";
import type { InferApi, NeedsToJson } from "@dunlin/client/infer";
import { sync } from "@dunlin/client/sync";

type Api = InferApi<typeof import("./rooms.js")>;

/** Compiles only if the argument has exactly the type `T`, and so not `any`. */
declare function exactly<T>(): <U>(value: U, ...proof: (<V>() => V extends T ? 1 : 2) extends <V>() => V extends U ? 1 : 2 ? [] : [never]) => void;

const client = connect<Api>("/");

// Services.
declare const service: keyof Api["rooms"];
exactly<"Bare" | "Duel" | "Loose" | "Rematch">()(service);

// Messages and inputs.
exactly<readonly ("rock" | "paper")[]>()(await client.request("Duel.pick", "rock"));
exactly<null>()(await client.request("Rematch.resign"));
client.notify("Duel.say", 7);
client.notify("Duel.inputs", { first: 1, inputs: [{ x: 1 }] });
// @ts-expect-error: the route is unknown.
client.request("Duel.pik", "rock");
// @ts-expect-error: the payload is wrong.
client.request("Duel.pick", 7);
// @ts-expect-error: the payload is missing.
client.notify("Duel.pick");
client.notify("Duel.raise", 2);
// @ts-expect-error: the handler would receive `{}`, and not its default.
client.notify("Duel.raise");
// @ts-expect-error: the handler takes no payload.
client.request("Duel.resign", { why: "late" });
// @ts-expect-error: the input is wrong.
client.notify("Duel.inputs", { first: 1, inputs: [7] });
// @ts-expect-error: the class has neither `onInput` nor messages.
client.notify("Bare.inputs", { first: 1, inputs: [] });

// Bytes.
const voice = await client.request("Duel.voice", Uint8Array.of(1));
exactly<Uint8Array>()(voice.sound);
exactly<Uint8Array>()(voice.whole);
exactly<readonly number[]>()(voice.levels);
// @ts-expect-error: an array is no `Uint8Array`.
client.notify("Duel.voice", [1]);

// Instances without `toJSON`.
const instances = await client.request("Duel.instances");
exactly<NeedsToJson>()(instances.spy);
exactly<NeedsToJson>()(instances.guard);

// Entrances.
exactly<number>()(await client.request("Duel.join", { room: "a", token: "t", color: "red", rounds: 3 }));
exactly<string>()(await client.request("Duel.create", { token: "t", rounds: 3 }));
exactly<string>()(await client.request("Duel.find", { token: "t", filter: { rounds: 3 } }));
exactly<null>()(await client.request("Bare.join", "a"));
client.request("Bare.joinExisting", { room: "a" });
client.request("Bare.find", null);
client.request("Bare.create");
client.request("Loose.join", "a");
// @ts-expect-error: `onAuth` needs a token.
client.request("Duel.join", "a");
// @ts-expect-error: `onAuth` needs a token.
client.request("Duel.find", null);
// @ts-expect-error: `onCreate` needs the rounds.
client.request("Duel.create", { token: "t" });
// @ts-expect-error: the key is missing.
client.request("Bare.join", {});
// @ts-expect-error: the option is unknown.
client.request("Duel.join", { room: "a", token: "t", colr: "red" });
// @ts-expect-error: one hook's `any` doesn't hide another's type.
client.request("Loose.join", { room: "a", color: 7 });
// @ts-expect-error: the route enters no room.
sync(client, "Bare.find", null);

// Lists.
exactly<number>()((await client.request("Duel.list", { token: "t", after: "a" }))[0].clients);
exactly<string>()(await client.request("Loose.list"));
// @ts-expect-error: the class has no public list.
client.request("Bare.list");

// State.
const duel = sync(client, "Duel.join", { room: "a", token: "t" }).value!;
exactly<{ readonly at: readonly [number, number] }>()(duel.heroes["1"]);
exactly<{ readonly size: number }>()(duel.deck);
exactly<Readonly<{ date: string; big: string; bytes: readonly number[]; set: readonly string[] }>>()(duel.kinds);
exactly<readonly (number | null)[]>()(duel.cells);
exactly<string | null>()(duel.name);
exactly<number>()(duel.inputs.applied);
duel.notes satisfies string | number | object;
// @ts-expect-error: the part is unknown.
duel.heros;
// @ts-expect-error: the class has no parts.
sync(client, "Bare.join", "a").value!.inputs;

// Events.
client.on("anything", () => {});
const listed = connect<InferApi<typeof import("./rooms.js"), { over: { winners: Set<string> } }>>("/");
listed.on("over", ({ winners }) => exactly<readonly string[]>()(winners));
// @ts-expect-error: the event is unknown.
listed.on("ovr", () => {});
