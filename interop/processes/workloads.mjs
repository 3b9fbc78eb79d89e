// workloads.mjs: a workload is what visitors do in one kind of project, and what they must have seen afterwards. See chat.mjs, channels.mjs and game.mjs.
//
// The rule of all checks: a visitor has missed nothing, or its record has a notice at that place. Which notices an event may cause is in events.mjs.

/** @import { Page, Visitor } from "./visitor.mjs" */

/**
 * @typedef {object} Workload
 * @property {string} service of the visitors' rooms
 * @property {boolean} [logsInByHandler] whether a call logs the visitor in, so that its page has no `store`
 * @property {(visitor: Visitor, page: Page) => void} open lets a new page enter its room and record its pushes
 * @property {(visitor: Visitor) => Promise<void>} act makes one call; an error is recorded as a notice
 * @property {(url: string, visitors: Visitor[]) => Promise<void>} [strand] adds members at the node that is killed next, who do not return
 * @property {(rooms: Visitor[][]) => void} check throws unless the records of each room's members are complete and correct
 * @property {(members: Visitor[]) => number} end forgets what was checked, and returns the number of calls that it covered
 */

/**
 * The state of each visitor, created when it is first needed.
 * @template T
 * @param {() => T} create
 * @returns {(visitor: Visitor) => T}
 */
export function states(create) {
  const all = new Map();
  return (visitor) => all.get(visitor) ?? all.set(visitor, create()).get(visitor);
}
