// cell.mjs: the steps and checks that the grid's cells share. Each cell has its own Ann and Bob.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { eventually } from "../../processes/wait.mjs";

/** A tab with its own cookies. */
export class Device {
  /** @param {import("playwright-core").Page} page */
  constructor(page) {
    this.page = page;
  }

  /**
   * Runs one of the actions in page.mjs.
   * @param {string} action
   * @param {...unknown} values
   */
  run(action, ...values) {
    return this.page.evaluate(([name, list]) => globalThis.actions[name](...list), [action, values]);
  }

  /** Waits until the page has seen these values. @param {Record<string, unknown>} expected */
  sees(expected) {
    return eventually(async () => {
      const seen = await this.run("seen");
      assert.deepEqual(seen, { ...seen, ...expected });
    });
  }

  /** Ends the page's connections and deletes its cookies, which is much faster than loading it again. */
  async reset() {
    await this.run("reset");
    await this.page.context().clearCookies();
  }
}

export class Cell {
  ann = `ann-${randomUUID()}`;
  bob = `bob-${randomUUID()}`;
  /** What the gate knew the laptop as at first. @type {{ uid: string, session: string }} */
  first;

  /**
   * @param {{ app: import("./app.mjs").App, gates: import("./gates.mjs").Gates, laptop: Device, phone: Device,
   *   kind: string }} row
   */
  constructor(row) {
    Object.assign(this, row);
  }

  /** Signs Ann in, connects, and returns her user and session IDs. @param {Device} device */
  async open(device = this.laptop) {
    await device.run("signIn", this.ann);
    await device.run("connect", this.kind);

    const who = await device.run("who");
    assert(who.uid, who.error);
    this.first ??= who;
    return who;
  }

  /** Signs Ann in, and reads her inbox with SSE or Pusher. @param {Device} device */
  async openStream(device = this.laptop) {
    await device.run("signIn", this.ann);
    await device.run(this.kind === "signature" ? "readPusher" : "readEvents", this.ann, this.kind);
    await device.sees({ stream: "open" });
  }

  /** Opens Ann's session, and seats it in a room. */
  async openSeated() {
    const who = await this.open();
    await this.laptop.run("enter", this.ann);
    await this.laptop.sees({ seat: "taken" });
    assert.equal(await this.laptop.run("work"), "done");
    return who;
  }

  /** The laptop has lost its seat and Ann's group, and knows why. @param {string} reason */
  async assertUnseated(reason) {
    await this.laptop.sees({ seat: reason, state: "connected" });
    await this.gates.command("push", { group: `staff-${this.first.uid}`, event: "note", body: "for staff" });
    assert.equal(await this.laptop.run("work"), 409);
    await this.laptop.sees({ seat: reason, notes: [] });
  }

  /** Queues two calls of Ann's while the laptop is offline. @param {() => unknown} meanwhile */
  async outage(meanwhile) {
    this.gates.cut();
    await eventually(async () => assert.notEqual((await this.laptop.run("seen")).state, "connected"));
    await this.laptop.run("queue", this.ann);
    await meanwhile();
    this.gates.open();
  }

  /** The users that those calls have run as. */
  queuedCallers() {
    return this.app.calls.filter(({ body }) => body === this.ann).map(({ uid }) => uid);
  }

  /** @param {string} user @param {string} body */
  push(user, body) {
    return this.gates.command("push", { user, event: "note", body });
  }

  /** Publishes to Ann's inbox. @param {string} body */
  publish(body) {
    if (this.kind === "signature") return this.app.pusher.trigger(`private-${this.ann}`, "note", body);
    return this.gates.command("publish", { channel: `inbox:${this.ann}`, event: "note", body });
  }

  /** The laptop calls and receives as Ann, and has noticed no change. */
  async assertAnn({ isSameSession }) {
    const { uid, session } = await this.laptop.run("who");
    assert.deepEqual([uid, session === this.first.session], [this.first.uid, isSameSession]);

    await this.push(uid, "for Ann");
    await this.laptop.sees({ notes: ["for Ann"], changes: 0 });
  }

  /** The laptop calls and receives only as Bob, and has run none of Ann's queued calls. */
  async assertBob({ changes = 1 } = {}) {
    await this.laptop.sees({ changes, state: "connected" });
    const { uid, session } = await this.laptop.run("who");
    // A guest's ID is a hash.
    if (this.kind === "secret") assert(uid && uid !== this.first.uid);
    else assert.equal(uid, this.bob);
    assert.notEqual(session, this.first.session);

    await this.push(this.first.uid, "for Ann");
    await this.push(uid, "for Bob");
    await this.laptop.sees({ notes: ["for Bob"], changes });
    assert.deepEqual(this.queuedCallers(), []);
  }

  /** The laptop no longer calls or receives as Ann. */
  async assertSignedOut() {
    // An earlier call would wait for Ann's next login until it times out.
    if (this.kind === "handler") await this.laptop.sees({ sessions: 2 });
    await eventually(async () => assert.equal((await this.laptop.run("who")).uid, null));
    await this.push(this.first.uid, "too late");
    assert.equal((await this.laptop.run("who")).uid, null);

    // A handler may still log Ann in again, so its client announces no other user.
    await this.laptop.sees({ notes: [], changes: this.kind === "handler" ? 0 : 1 });
  }
}
