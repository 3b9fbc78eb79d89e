// game.mjs: the workload of `dunlin new --game`. Players follow their pond and the lobby with `sync`, and lead ducklings to their nests.
//
// A pond never stands still, so values are compared at equal times of the room's clock. A snapshot is the room's own value at its time.
import assert from "node:assert/strict";
import { readHead, sync } from "../../clients/web/sync.js";
import { states } from "./workloads.mjs";

/** @import { Head, Synced } from "../../clients/web/sync.js" */
/** @import { Api } from "../../crates/dunlin-cli/templates/game/page/api.js" */
/** @typedef {Api["rooms"]["Pond"] & { me: NonNullable<Api["rooms"]["Pond"]["me"]> }} Pond as a member sees it */
/** @typedef {Api["rooms"]["Lobby"]} Lobby */
/** @import { Notice, Page, Visitor } from "./visitor.mjs" */
/** @import { Workload } from "./workloads.mjs" */

/** @typedef {Head & { value: Pond }} Frame a push of the pond, and the page's value after it */

/**
 * @typedef {object} Player
 * @property {{ pond: Synced<Pond>, lobby: Synced<Lobby> } | null} rooms handles of the current page
 * @property {string} id of the duck
 * @property {{ id: string, frame: Frame } | null} checked the state at the last check
 * @property {{ number: number, goal: number[] } | null} input the last one that the room has accepted since then
 * @property {number} calls since then
 * @property {Map<string, readonly number[]>} nests all that the player ever had
 */

const BOTS = ["Pip", "Waddle"];
/** Inputs of one call. */
const STEPS = 8;
/** Notices after which a player may have another duck or another pond. @type {(Notice | undefined)[]} */
const LOSSES = ["new session", "room lost", "gap", "failed call"];

/** @type {(visitor: Visitor) => Frame[]} */
const framesOf = ({ record }) => record.flatMap(({ push }) => push ?? []);

/** Keys have the room's order, and this is much faster than `isDeepStrictEqual`. @type {(a: unknown, b: unknown) => boolean} */
const isEqual = (a, b) => JSON.stringify(a) === JSON.stringify(b);

/** @returns {Workload} */
export function game() {
  /** @type {(visitor: Visitor) => Player} */
  const of = states(() => ({ rooms: null, id: "", checked: null, input: null, calls: 0, nests: new Map() }));
  /** By room: the length of the witness's record when it asked for a snapshot. @type {Map<string, number>} */
  const asked = new Map();
  let checks = 0;

  /** @param {Visitor} visitor @param {Page} page */
  function open(visitor, { client, entered, received }) {
    const player = of(visitor);
    /** @type {Synced<Pond>} */
    const pond = sync(client, "Pond.join", { pond: visitor.room, name: visitor.name }, { startsOver: true, entered: (id) => entered((player.id = id)) });
    /** @type {Synced<Lobby>} */
    const lobby = sync(client, "Lobby.enter", "all", { startsOver: true });
    player.rooms = { pond, lobby };
    checkCallbacks(pond, [(value) => value.ducks, (value) => value.ducklings, (value) => value.me]);
    checkCallbacks(lobby, [(value) => value.ponds]);
    pond.watch((value) => value.me.nest, (nest) => player.nests.set(String(nest), nest));
    let stream = NaN;
    // This listener runs after that of `sync`.
    client.on("push:$patch", (bytes) => {
      const head = readHead(bytes);
      if (head.service === "Pond") stream = head.stream;
      if (head.stream === stream) received({ ...head, value: pond.time === head.time ? pond.value : null });
    }, { binary: true });
  }

  /** @param {Visitor} visitor */
  async function act(visitor) {
    const player = of(visitor);
    const { ducklings, me, inputs } = player.rooms?.pond.value ?? {};
    if (!ducklings || !me || !inputs) return;
    const all = Object.values(ducklings);
    const target = all.some(({ mother }) => mother === player.id) ? me.nest : (all.at(0)?.at ?? me.nest);
    // A duck exactly on its nest would give the nest's bytes away.
    const goal = target.map((value) => Math.round(value + Math.random() * 10 + 1));
    player.calls += 1;
    await visitor.client.request("Pond.steer", { first: inputs.applied + 1, inputs: Array(STEPS).fill(goal) });
    // The room ignores the numbers that it has already.
    if (inputs.applied + STEPS > (player.input?.number ?? 0)) player.input = { number: inputs.applied + STEPS, goal };
  }

  /** Without a loss the player keeps duck and pond, and the room has applied the last input. @param {Visitor} visitor */
  function checkSeat(visitor) {
    const { id, checked, input, rooms } = of(visitor);
    if (visitor.record.some(({ notice }) => LOSSES.includes(notice))) return;
    const { me, inputs } = rooms?.pond.value ?? {};
    if (input) assert.deepEqual({ number: inputs?.applied, goal: me?.goal }, input, `${visitor.name} does not see the last input`);
    if (!checked) return;
    assert.equal(id, checked.id, `${visitor.name} has another duck`);
    let before = checked.frame;
    for (const frame of framesOf(visitor).filter(({ value }) => value)) {
      assert.equal(frame.stream, before.stream, `${visitor.name} is in another pond`);
      const [now, then] = [frame.value, before.value];
      const isNewRound = Object.entries(now.ducks).some(([duck, { wins }]) => wins > then.ducks[duck]?.wins);
      assert(isNewRound || isEqual(now.me.nest, then.me.nest), `${visitor.name} has another nest`);
      assert(isNewRound || now.me.duck.points >= then.me.duck.points, `${visitor.name} has lost points`);
      assert(isEqual(now.me.duck, now.ducks[id]), `the parts of ${visitor.name} are from different times`);
      before = frame;
    }
  }

  /** Each push follows the one before, and is applied, unless a notice is between them. @param {Visitor} visitor */
  function checkPushes(visitor) {
    const { name, record } = visitor;
    let last = of(visitor).checked?.frame ?? null;
    for (const { push, notice } of record) {
      if (notice && notice !== "failed call") last = null;
      // After a notice, `sync` ignores patches until it has a snapshot.
      if (!push || (!last && !push.value)) continue;
      const isNext = !last || (push.distance === 0 ? push.time > last.time : push.time - push.distance === last.time);
      assert(isNext && push.value, `${name} got the push of ${push.time} ms after that of ${last?.time} ms without a notice`);
      last = push;
    }
  }

  /** Lets one member ask for a snapshot. Returns whether it has arrived, and all members have a value of its time. @param {Visitor[]} members */
  function hasSnapshot(members) {
    const witness = members[checks % members.length];
    const since = asked.get(witness.room);
    /** @type {Frame | undefined} */
    const snapshot = witness.record.slice(since ?? Infinity).find(({ push }) => push?.distance === 0 && push.value)?.push;
    const frames = members.map((member) => framesOf(member).find(({ stream, time }) => stream === snapshot?.stream && time >= snapshot.time));
    if (frames.every((frame) => frame?.value && frame.time === snapshot?.time)) return true;
    // It asks again if the room has skipped a member at that time.
    if (since === undefined || frames.every(Boolean)) {
      asked.set(witness.room, witness.record.length);
      witness.client.request("Pond.$sync", {}).catch(() => asked.delete(witness.room));
    }
    return false;
  }

  /** @param {Visitor[]} members */
  function checkHidden(members) {
    for (const reader of members) {
      const bytes = Buffer.concat(reader.messages);
      for (const owner of members) {
        // Finding the reader's own nests shows that the search works.
        for (const nest of of(owner).nests.values()) assert.equal(contains(bytes, nest), owner === reader, `whether ${reader.name} has received the nest of ${owner.name}`);
      }
    }
  }

  /** @param {Visitor[][]} rooms */
  function check(rooms) {
    for (const visitor of rooms.flat()) {
      const { pond, lobby } = of(visitor).rooms ?? {};
      assert(pond?.isLive && lobby?.isLive, `the pond of ${visitor.name} is ${pond?.status.state}, the lobby ${lobby?.status.state}`);
    }
    const waiting = rooms.filter((members) => !hasSnapshot(members)).map(([{ room }]) => room);
    assert(waiting.length === 0, `the members of ${waiting} have no value at the time of a snapshot`);
    const ponds = Object.fromEntries(rooms.map((members) => [members[0].room, members.length]));
    for (const members of rooms) {
      const names = Object.fromEntries([...BOTS.map((bot) => [bot, bot]), ...members.map((member) => [of(member).id, member.name])]);
      for (const visitor of members) {
        const { pond, lobby } = of(visitor).rooms ?? {};
        const seen = Object.fromEntries(Object.entries(pond?.value?.ducks ?? {}).map(([id, { name }]) => [id, name]));
        assert.deepEqual(seen, names, `${visitor.name} does not see the players of the pond`);
        assert.deepEqual(lobby?.value, { ponds }, `${visitor.name} sees the lobby ${JSON.stringify(lobby?.value)}`);
      }
    }
    // These read whole records, so they run only once nothing is awaited.
    rooms.flat().forEach(checkPushes);
    rooms.flat().forEach(checkSeat);
    for (const members of rooms) checkEqual(members, (member) => of(member).checked?.frame);
    rooms.forEach(checkHidden);
    asked.clear();
    checks += 1;
  }

  /** @param {Visitor[]} members */
  function end(members) {
    const calls = members.reduce((sum, member) => sum + of(member).calls, 0);
    for (const member of members) {
      const [player, frame] = [of(member), framesOf(member).findLast(({ value }) => value)];
      Object.assign(player, { checked: frame ? { id: player.id, frame } : null, input: null, calls: 0 });
    }
    return calls;
  }

  return { service: "Pond", open, act, check, end };
}

/**
 * At each time of the room, all members have the same shared parts.
 * @param {Visitor[]} members
 * @param {(member: Visitor) => Frame | undefined} frameBefore the last one that a member's record no longer has
 */
function checkEqual(members, frameBefore) {
  const first = new Map();
  for (const member of members) {
    // A member that is behind with its acknowledgements gets pushes without parts, which keep its earlier value.
    const earlier = [frameBefore(member), ...framesOf(member)];
    const changes = framesOf(member).filter(({ value, distance }, index) => value && !(distance > 0 && value === earlier[index]?.value));
    for (const { stream, time, value } of changes) {
      const [key, shared] = [`${stream} ${time}`, { ...value, me: null, inputs: null }];
      if (!first.has(key)) first.set(key, shared);
      assert(isEqual(shared, first.get(key)), `${member.name} has another value than the others at ${time} ms`);
    }
  }
}

/**
 * `added` and `removed` alternate for each key, the callbacks add up to the value, and equal values cause none. A failed assertion becomes an `error`
 * of the client, which no event allows.
 * @template Value
 * @param {Synced<Value>} room
 * @param {((value: Value) => Record<string, any>)[]} collections
 */
function checkCallbacks(room, collections) {
  room.watch((value) => value, (now, before) => assert(!isEqual(now, before), "a callback for an equal value"));
  for (const select of collections) {
    const known = new Map();
    room.each(select, {
      added(item, key) {
        assert(!known.has(key), `${key} was added twice`);
        known.set(key, item);
      },
      changed(item, key) {
        assert(known.has(key) && !isEqual(item, known.get(key)), `${key} has changed, but is absent or equal`);
        known.set(key, item);
      },
      removed: (_, key) => assert(known.delete(key), `${key} was removed, but is absent`),
    });
    room.watch(select, (now) => {
      const keys = Object.keys(now);
      assert(keys.length === known.size && keys.every((key) => known.get(key) === now[key]), "the callbacks do not add up to the value");
    });
  }
}

/** Whether the bytes have both coordinates as `f32`, close together. One alone may occur by chance. @param {Buffer} bytes @param {readonly number[]} point */
function contains(bytes, point) {
  const [x, y] = point.map((value) => Buffer.from(Float32Array.of(value).buffer));
  for (let at = bytes.indexOf(x); at >= 0; at = bytes.indexOf(x, at + 1)) {
    if (bytes.subarray(at + 4, at + 12).includes(y)) return true;
  }
  return false;
}
