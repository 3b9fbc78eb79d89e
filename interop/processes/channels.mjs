// channels.mjs: the workload of the projects of `dunlin new --http`, whose rooms are channels with history and presence.
import assert from "node:assert/strict";
import { subscribe } from "../../clients/web/channels.js";
import { connect } from "../../clients/web/dunlin.js";
import { chat } from "./chat.mjs";
import { NODES } from "./deployment.mjs";
import { eventually } from "./wait.mjs";
import { states } from "./workloads.mjs";

/** @import { Channel } from "../../clients/web/channels.js" */
/** @import { Page, Visitor } from "./visitor.mjs" */
/** @import { Workload } from "./workloads.mjs" */

/** The user who does not return after a kill. */
const STRANDED = "stranded";

/**
 * The lines of chat.mjs, where only `reset` excuses a loss. Each change of presence is a notice, and in the end presence lists exactly the members.
 * @returns {Workload}
 */
export function channels() {
  const lines = chat((notice) => notice === "reset");
  /**
   * Both outlast a reload. `online` is `null` until all members have been listed.
   * @type {(visitor: Visitor) => { channel: Channel | null, online: string | null }}
   */
  const of = states(() => ({ channel: null, online: null }));
  /** @param {Visitor} visitor */
  const usersOf = (visitor) => Object.keys(of(visitor).channel?.presence().value?.members ?? {}).sort();

  /** @param {Visitor} visitor @param {Page} page */
  function read(visitor, { client, entered, received }) {
    const state = of(visitor);
    const channel = (state.channel = subscribe(client, `chat:${visitor.room}`, { last: 50, since: state.channel?.position }));
    channel.on("onLine", received);
    channel.on("reset", () => visitor.note("reset", channel.position));
    channel.watchStatus((status) => status.state === "live" && !visitor.isInRoom && entered(channel.position));
    channel.presence().watch(({ members }) => members, (members) => {
      const online = JSON.stringify(members);
      if (state.online !== null && online !== state.online) visitor.note("presence", members);
      if (state.online !== null || usersOf(visitor).length === NODES.length) state.online = online;
    });
  }

  return {
    ...lines,
    service: "$channel:chat",
    open(visitor, page) {
      const { room, name } = visitor;
      // As the template's page does.
      page.client.stay("Chat.join", { room, name }, () => (of(visitor).channel?.status.state ?? "ended") === "ended" && read(visitor, page));
    },
    async strand(url, visitors) {
      for (const room of new Set(visitors.map((visitor) => visitor.room))) {
        const client = await connect(url, { reconnect: false }).ready();
        await client.request("Chat.join", { room, name: STRANDED });
        subscribe(client, `chat:${room}`);
      }
      await eventually(() => assert(visitors.every((visitor) => usersOf(visitor).includes(STRANDED)), "a new user is not listed"));
    },
    check(rooms) {
      lines.check(rooms);
      for (const members of rooms) {
        const expected = { members: Object.fromEntries(members.map(({ name }) => [name, { name }])), count: members.length };
        for (const visitor of members) {
          const presence = of(visitor).channel?.presence();
          assert(presence?.isLive, `the presence of ${visitor.name} is ${presence?.status.state}`);
          assert.deepEqual(presence.value, expected, `${visitor.name} sees the users ${usersOf(visitor)}`);
        }
      }
    },
  };
}
