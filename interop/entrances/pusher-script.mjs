// pusher-script.mjs: what any server of Pusher's protocol has to do. Each step has its name, its action, and the result on dunlin.
// `sockudo` is the result on Sockudo 5.2, where that differs.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../processes/wait.mjs";

/** Waits for lines, and a moment for those that must not come. Different channels have no order. */
async function settled(lines, count) {
  await eventually(async () => assert((await (lines.call ? lines() : lines)).length >= count)).catch(() => {});
  await sleep(200);
  return [...(await (lines.call ? lines() : lines))].sort();
}

const LONG_NAMES = ["a_-=@,.;9", "x".repeat(164), `private-${"x".repeat(192)}`];
const OCCUPIED = [{ channels: { "presence-f,1": { user_count: 2 } } }, { occupied: true, user_count: 2, subscription_count: 3 }, ["ann", "bob"], { occupied: false }];
const query = async (server, path, params) => (await server.get({ path, params })).json();

export const STEPS = [
  {
    name: "pusher-js and Java get events in each kind of channel from Node and Python",
    async run(parties) {
      const [ann, java] = [parties.client("ann"), await parties.java("jo", "a")];
      const channels = ["a", "private-a", "presence-a", "private-encrypted-a"];
      await Promise.all(channels.map(ann.join));
      await Promise.all([parties.server.trigger(channels.slice(0, 3), "n", { by: "nöde" }), parties.server.trigger(channels[3], "n", { by: "nöde" })]);
      await parties.python(["trigger_batch", channels.map((channel) => ({ channel, name: "n", data: '{"by":"python"}' }))]);
      const lines = await settled(ann.got, 8);
      assert.deepEqual(await settled(() => java.filter((line) => line.includes(" n ")), 8), lines);
      return [lines.length, lines.slice(4, 6), java.filter((line) => / (here|joining) /.test(line))];
    },
    result: [8, ['private-a n {"by":"nöde"}', 'private-a n {"by":"python"}'], ["presence-a here [jo]", "presence-a joining ann"]],
  },
  {
    name: "two tabs of Echo are one member, and an event to others skips one of them",
    async run(parties) {
      const bob = await parties.tab("bob", "b");
      const tabs = [await parties.tab("ann", "b"), await parties.tab("ann", "b")];
      await parties.server.trigger("private-b", "n", 1, { socket_id: await tabs[0].page.evaluate("Echo.socketId()") });
      await tabs[1].page.evaluate("void Echo.join('b').whisper('n', { at: 2 })");
      const lines = [await settled(tabs[0], 1), await settled(tabs[1], 1)];
      await tabs[0].page.evaluate("Echo.disconnect()");
      const before = await settled(bob, 3);
      await tabs[1].page.evaluate("Echo.leave('b')");
      return [...lines, before, (await settled(bob, 4)).filter((line) => !before.includes(line))];
    },
    result: [
      ['presence-b client-n {"at":2}'],
      ["private-b n 1"],
      ['presence-b client-n {"at":2}', 'presence-b joining {"name":"ann"}', "private-b n 1"],
      ['presence-b leaving {"name":"ann"}'],
    ],
  },
  {
    name: "a client event has its user in a presence channel",
    async run(parties) {
      const [ann, bob] = [parties.client("ann"), parties.client("bob")];
      const channels = await Promise.all(["private-c", "presence-c"].map(ann.join));
      const got = [];
      for (const channel of await Promise.all(["private-c", "presence-c"].map(bob.join))) {
        channel.bind("client-n", (data, { user_id: user }) => got.push(`${channel.name} ${data.at} ${user}`));
      }
      channels.forEach((channel) => channel.trigger("client-n", { at: 1 }));
      return settled(got, 2);
    },
    result: ["presence-c 1 ann", "private-c 1 undefined"],
    sockudo: ["presence-c 1 undefined", "private-c 1 undefined"],
  },
  {
    name: "a signature for another socket is rejected",
    async run(parties) {
      const mallory = parties.client("mallory");
      const status = await Promise.race([mallory.join("private-d"), sleep(20_000, "no answer", { ref: false })]);
      await parties.server.trigger("private-d", "n", 1);
      return [status, await settled(mallory.got, 0)];
    },
    result: [401, []],
    sockudo: ["no answer", []],
  },
  {
    name: "a cache channel has a miss, and then its last event",
    async run(parties) {
      const [ann, bob] = [parties.client("ann"), parties.client("bob")];
      await ann.join("private-cache-e");
      await settled(ann.got, 1);
      for (const number of [1, 2]) await parties.server.trigger("private-cache-e", "n", number);
      await settled(ann.got, 3);
      await bob.join("private-cache-e");
      return [await settled(ann.got, 3), await settled(bob.got, 1)];
    },
    result: [["private-cache-e n 1", "private-cache-e n 2", "private-cache-e pusher:cache_miss {}"], ["private-cache-e n 2"]],
  },
  {
    name: "the longest names and all signs of the libraries work",
    async run(parties) {
      const ann = parties.client("ann");
      await Promise.all(LONG_NAMES.map(ann.join));
      await Promise.all([parties.server.trigger(LONG_NAMES, "n", 1), parties.python(["trigger", LONG_NAMES, "n", "2"])]);
      return (await settled(ann.got, 6)).length;
    },
    result: 6,
  },
  {
    name: "a user signs in, gets an event, and is disconnected",
    async run(parties) {
      const [ann, got] = [parties.client("ann"), []];
      ann.user.bind("n", (data) => got.push(data));
      ann.connection.bind("error", (error) => error.data?.code && got.push(error.data.code));
      ann.signin();
      await eventually(() => assert(ann.user.serverToUserChannel?.subscribed));
      await parties.server.sendToUser("ann", "n", 1);
      await settled(got, 1);
      await parties.server.terminateUserConnections("ann");
      return [[...new Set(await settled(got, 2))], ann.connection.state];
    },
    result: [[1, 4009], "disconnected"],
  },
  {
    name: "Node and Python read the occupied channels and their users",
    async run(parties) {
      const { server } = parties;
      await Promise.all(["ann", "ann", "bob"].map((user) => parties.client(user).join("presence-f,1")));
      const node = [
        await query(server, "/channels", { filter_by_prefix: "presence-f", info: "user_count" }),
        await query(server, "/channels/presence-f,1", { info: "user_count,subscription_count" }),
        await query(server, "/channels/presence-f,1/users"),
        await query(server, "/channels/absent"),
      ];
      const python = await parties.python(
        ["channels_info", "presence-f", ["user_count"]],
        ["channel_info", "presence-f,1", ["user_count", "subscription_count"]],
        ["users_info", "presence-f,1"],
        ["channel_info", "absent"],
      ).catch((error) => error.stderr.match(/^pusher\.errors\.(\w+)/m)[1]);
      for (const answers of [node, python].filter(Array.isArray)) answers[2] = answers[2].users.map(({ id }) => id).sort();
      return [node, python];
    },
    result: [OCCUPIED, OCCUPIED],
    // It rejects the `body_md5` that Python sends with a GET.
    sockudo: [OCCUPIED, "PusherBadAuth"],
  },
  {
    name: "Node and Python accept the webhooks",
    async run(parties) {
      const ann = parties.client("ann");
      await ann.join("presence-g");
      const hooks = () => parties.hooks.filter(({ channel }) => channel === "presence-g").map(({ name, user_id: user }) => [name, user].join(" ").trim());
      await settled(hooks, 2);
      ann.disconnect();
      return [await settled(hooks, 4), (await parties.python(["validate_webhook", ...parties.lastHook]))[0] !== null];
    },
    result: [["channel_occupied", "channel_vacated", "member_added ann", "member_removed ann"], true],
  },
];
