// chat.mjs: the workload of the chat project, whose rooms are groups.
import assert from "node:assert/strict";
import { states } from "./workloads.mjs";

/** @import { Notice, Visitor } from "./visitor.mjs" */
/** @import { Workload } from "./workloads.mjs" */

/**
 * Members send numbered lines. Each line arrives once and in order, under the name that its author has logged in with.
 * @param {(notice: Notice) => boolean} excuses Whether lines may be missing at a notice.
 * @returns {Workload}
 */
export function chat(excuses = (notice) => notice !== "failed call") {
  /**
   * `sent` has the lines that must arrive: requests that succeeded, and notifications while the author has no notice.
   * @type {(visitor: Visitor) => { next: number, sent: { line: number, isAnswered: boolean }[] }}
   */
  const of = states(() => ({ next: 0, sent: [] }));

  /** @param {Visitor} reader @param {Visitor} author */
  function checkLines(reader, author) {
    const isSure = !author.record.some(({ notice }) => notice);
    const awaited = of(author).sent.filter(({ isAnswered }) => isAnswered || isSure).map(({ line }) => line);
    let [last, isExcused] = [-1, false];
    /** @param {number} line */
    const skipTo = (line) => {
      const missed = awaited.filter((number) => last < number && number < line);
      assert(isExcused || missed.length === 0, `${reader.name} has missed lines ${missed} of ${author.name} without a notice`);
    };
    for (const { push, notice } of reader.record) {
      isExcused ||= notice !== undefined && excuses(notice);
      if (push?.from !== author.name) continue;
      const line = Number(push.text);
      assert(line > last, `${reader.name} has received line ${line} of ${author.name} after line ${last}`);
      skipTo(line);
      [last, isExcused] = [line, false];
    }
    skipTo(Infinity);
  }

  /** @param {Visitor[]} members */
  function checkRoom(members) {
    for (const reader of members) {
      const foreign = reader.record.find(({ push }) => push && !members.some(({ name }) => name === push.from));
      assert(!foreign, `${reader.name} has received a line of ${foreign?.push.from} from another room`);
      for (const author of members) checkLines(reader, author);
    }
  }

  return {
    service: "Chat",
    logsInByHandler: true,
    open({ room, name }, { client, entered, received }) {
      client.on("onLine", received);
      client.stay("Chat.join", { room, name }, entered);
    },
    async act(visitor) {
      const line = of(visitor).next++;
      const isAnswered = line % 2 === 1;
      if (isAnswered) await visitor.client.request("Chat.say", String(line));
      else assert(visitor.client.notify("Chat.say", String(line)), "a notification was not sent");
      of(visitor).sent.push({ line, isAnswered });
    },
    check: (rooms) => rooms.forEach(checkRoom),
    end: (members) => members.reduce((calls, member) => calls + of(member).sent.splice(0).length, 0),
  };
}
