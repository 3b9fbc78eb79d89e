// identity.test.js: the grid of credentials and events, in Chromium with real nodes. Each cell checks that a session
// continues only while its client can prove that it's the same user. The variable DUNLIN is the command's path.
//
// An event's `except` lists the credentials for which the rule can't hold; docs/guarantees.md has their bounds.
// `only` lists those for which the event exists.
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { eventually } from "../processes/wait.mjs";
import { launch } from "./chromium.mjs";
import { App } from "./identity/app.mjs";
import { Cell, Device } from "./identity/cell.mjs";
import { DUNLIN, Gates } from "./identity/gates.mjs";

const CREDENTIALS = {
  "a JWT with sub": { kind: "jwt", claim: "sub" },
  "a JWT without sub": { kind: "jwt", claim: "name" },
  "an opaque token": { kind: "token" },
  "a stored cookie": { kind: "cookie" },
  "a signed cookie": { kind: "cookie", isSigned: true },
  "a cookie or a guest": { kind: "cookie", isSigned: true, admitsGuests: true },
  "a guest's secret": { kind: "secret" },
  "a login by handler": { kind: "handler" },
  "a Pusher signature": { kind: "signature" },
};

const VALIDATED = ["jwt", "token", "cookie"];
const CLIENTS = [...VALIDATED, "secret", "handler"];
const STREAMS = [...VALIDATED, "signature"];

/** In this order, because a crash ends the cluster. */
const EVENTS = [];
const event = (name, scope, run) => EVENTS.push({ name, only: CLIENTS, except: [], ...scope, run });

event("Ann signs out, and the app calls recheck", {}, async (cell) => {
  const { uid } = await cell.open();
  await cell.laptop.run("signOut", uid);
  await cell.assertSignedOut();
});

event("Ann's phone loses nothing when her laptop signs out", { only: VALIDATED }, async (cell) => {
  await cell.open();
  cell.gates.swap();
  const who = await cell.open(cell.phone);

  await cell.laptop.run("signOut", who.uid);
  await cell.push(who.uid, "meanwhile");
  assert.deepEqual(await cell.phone.run("who"), who);
  await cell.phone.sees({ notes: ["meanwhile"], changes: 0 });
});

event("Ann's phone logs in again when her laptop signs out", { only: ["handler"] }, async (cell) => {
  await cell.open();
  const who = await cell.open(cell.phone);
  await cell.laptop.run("signOut", who.uid);

  await eventually(async () => {
    const { uid, session } = await cell.phone.run("who");
    assert.deepEqual([uid, session === who.session], [who.uid, false]);
  });
  await cell.phone.sees({ changes: 0 });
});

event("Ann signs out while her session is detached, and it moves", {}, async (cell) => {
  const { uid } = await cell.open();
  cell.gates.swap();
  await cell.outage(() => cell.laptop.run("signOut", uid));
  await cell.assertSignedOut();
  assert.deepEqual(cell.queuedCallers(), []);
});

event("Ann signs out without recheck, and the tab regains focus", { except: ["handler"] }, async (cell) => {
  await cell.open();
  await cell.laptop.run("signOut");
  await cell.laptop.run("focus");
  await cell.assertSignedOut();
});

event("Bob signs in elsewhere, and the tab regains focus", { except: ["handler"] }, async (cell) => {
  await cell.open();
  await cell.laptop.run("signIn", cell.bob);
  await cell.laptop.run("focus");
  await cell.assertBob();
});

event("Bob signs in elsewhere, and the renewal is due", { only: VALIDATED }, async (cell) => {
  cell.app.lifetime = 6;
  await cell.open();
  await cell.laptop.run("signIn", cell.bob);
  cell.app.lifetime = 900;
  await cell.assertBob();
});

for (const isMove of [false, true]) {
  event(`Bob signs in during ${isMove ? "a move" : "a drop"}`, { except: ["handler"] }, async (cell) => {
    await cell.open();
    if (isMove) cell.gates.swap();
    // Bob comes first, so that no attempt still has Ann's credentials when the network returns.
    await cell.laptop.run("signIn", cell.bob);
    await cell.outage(() => {});
    await cell.laptop.sees({ queued: "other_user" });
    await cell.assertBob();
  });
}

event("Bob signs in from the same tab", {}, async (cell) => {
  await cell.open();
  await cell.laptop.run("signIn", cell.bob);
  await cell.laptop.run("renew", cell.kind);
  await cell.assertBob();
});

event("Bob reloads Ann's page", {}, async (cell) => {
  await cell.open();
  await cell.laptop.run("signIn", cell.bob);
  await cell.laptop.page.reload();
  await cell.laptop.run("connect", cell.kind);
  await cell.assertBob({ changes: 0 });
});

event("Ann reloads her page", {}, async (cell) => {
  await cell.open();
  await cell.laptop.page.reload();
  await cell.laptop.run("connect", cell.kind);
  await cell.assertAnn({ isSameSession: cell.kind !== "handler" });
});

event("Ann's credential rotates", {}, async (cell) => {
  await cell.open();
  await cell.laptop.run("signIn", cell.ann);
  cell.gates.swap();
  await cell.laptop.run("renew", cell.kind);
  await cell.assertAnn({ isSameSession: true });
});

event("a guest signs in", { needsGuests: true }, async (cell) => {
  await cell.laptop.run("connect", cell.kind);
  const { session } = await cell.laptop.run("who");
  await cell.laptop.run("signIn", cell.ann);
  await cell.laptop.run("renew", cell.kind);

  assert.deepEqual(await cell.laptop.run("who"), { uid: cell.ann, session });
  await cell.laptop.sees({ changes: 1 });
});

event("Ann's session moves while the login route is down", {}, async (cell) => {
  const { uid } = await cell.open();
  const { logins } = cell.app;
  cell.app.isLoginDown = true;
  await cell.outage(() => cell.gates.swap());

  await cell.assertAnn({ isSameSession: true });
  assert.deepEqual([cell.app.logins, cell.queuedCallers()], [logins, [uid, uid]]);
});

event("Ann is removed from a tenant, and invited back", { only: VALIDATED }, async (cell) => {
  const { uid } = await cell.open();
  await cell.laptop.run("readOrg");
  await cell.laptop.sees({ org: "live" });
  await cell.gates.command("leave", { channel: "org:acme/*", user: uid });
  await cell.laptop.sees({ org: "removed" });
  await cell.laptop.run("readOrg");
  await cell.laptop.sees({ org: 403 });

  // A login within two seconds of the removal counts as older.
  await eventually(async () => {
    await cell.laptop.run("renew", cell.kind);
    await eventually(async () => assert.equal((await cell.laptop.run("seen")).org, "live"), 500);
  });
});

event("Ann is demoted, and the app calls recheck", { only: VALIDATED }, async (cell) => {
  const { uid } = await cell.openSeated();
  cell.app.demoted.add(uid);
  cell.gates.swap();
  await cell.gates.command("recheck", { user: uid });
  await cell.assertUnseated("removed");
  await cell.assertAnn({ isSameSession: true });
});

event("Ann keeps her seat through a renewal", {}, async (cell) => {
  await cell.openSeated();
  await cell.laptop.run("renew", cell.kind);
  assert.equal(await cell.laptop.run("work"), "done");
  await cell.laptop.sees({ seat: "taken" });
});

event("a reply logs Ann out of her seat", {}, async (cell) => {
  await cell.openSeated();
  await cell.laptop.run("logOut");
  await cell.assertUnseated("logged_out");
});

event("Bob signs in from the tab that has Ann's seat", {}, async (cell) => {
  await cell.openSeated();
  await cell.laptop.run("signIn", cell.bob);
  await cell.laptop.run("renew", cell.kind);
  await cell.assertUnseated("logged_out");
  await cell.assertBob();
});

// A stream reconnects after a second, and a signed cookie passes if the logout's response takes longer than that.
event("a stream stops when Ann signs out", { only: STREAMS, needsStoredCookie: true }, async (cell) => {
  await cell.openStream();
  await cell.laptop.run("signOut", cell.ann);
  await cell.publish("too late");
  await cell.laptop.sees({ stream: "denied", notes: [] });
});

event("the stream of Ann's phone continues", { only: STREAMS, except: ["jwt"] }, async (cell) => {
  await cell.openStream(cell.phone);
  await cell.laptop.run("signIn", cell.ann);
  await cell.laptop.run("signOut", cell.ann);
  await cell.publish("meanwhile");
  await cell.phone.sees({ notes: ["meanwhile"] });
});

event("a stream stops when it reconnects as Bob", { only: STREAMS, except: ["jwt", "token"] }, async (cell) => {
  await cell.openStream();
  await cell.laptop.run("signIn", cell.bob);
  cell.gates.cut();
  cell.gates.open();
  await cell.publish("for Ann");
  await cell.laptop.sees({ stream: "denied", notes: [] });
});

event("Ann signs out while her gate is paused", { only: VALIDATED }, async (cell) => {
  await cell.gates.pause(() => cell.open(), async () => {
    await cell.laptop.run("signOut", cell.ann);
    // These calls wait in the gate's socket.
    await cell.laptop.run("queue", cell.ann);
  });
  await cell.assertSignedOut();
  assert.deepEqual(cell.queuedCallers(), []);
});

event("Ann's token stays rechecked after all nodes restart", { only: ["jwt"] }, async (cell) => {
  await cell.laptop.run("signIn", cell.ann);
  const old = await cell.laptop.run("credential");
  await eventually(async () => assert.equal(await cell.laptop.run("present", old), 200));
  await cell.gates.command("recheck", { user: cell.ann });

  await cell.gates.restart();
  await eventually(async () => assert.equal(await cell.laptop.run("present", old), 401));
  assert.equal(await cell.laptop.run("present", await cell.laptop.run("credential")), 200);
});

event("the nodes crash, and Ann returns", {}, async (cell) => {
  const { uid } = await cell.open();
  await cell.outage(() => cell.gates.crash());
  await cell.laptop.sees({ queued: uid });
  await cell.assertAnn({ isSameSession: false });
  assert.deepEqual(cell.queuedCallers(), [uid, uid]);
});

event("the nodes crash, and Bob returns", {}, async (cell) => {
  await cell.open();
  await cell.laptop.run("signIn", cell.bob);
  await cell.outage(() => cell.gates.crash());
  await cell.laptop.sees({ queued: "other_user" });
  await cell.assertBob();
});

function eventsOf({ kind, admitsGuests, isSigned }) {
  return EVENTS.filter(({ only, except }) => only.includes(kind) && !except.includes(kind))
    .filter(({ needsGuests }) => admitsGuests || !needsGuests)
    .filter(({ needsStoredCookie }) => !isSigned || !needsStoredCookie);
}

async function testRow(context, browser, credential) {
  const gates = new Gates();
  const app = new App(gates, credential);
  const laptop = new Device(await browser.newPage());
  const phone = new Device(await browser.newPage());
  context.after(() => Promise.all([laptop.page.close(), phone.page.close(), gates.close(), app.close()]));
  await app.start();
  await Promise.all([gates.start(app.settings), laptop.page.goto(app.url), phone.page.goto(app.url)]);

  for (const { name, run } of eventsOf(credential)) {
    await context.test(name, { timeout: 90_000 }, async (cellContext) => {
      Object.assign(app, { isLoginDown: false, lifetime: 900 });
      gates.open();
      await Promise.all([laptop.reset(), phone.reset()]);
      gates.log = "";

      try {
        await run(new Cell({ app, gates, laptop, phone, kind: credential.kind }));
      } catch (error) {
        cellContext.diagnostic(gates.log);
        throw error;
      }
    });
  }
}

describe("who the user is", { skip: !DUNLIN && "DUNLIN is not set", concurrency: 3 }, () => {
  let browser;
  before(async () => (browser = await launch()));
  after(() => browser.close());

  for (const [name, credential] of Object.entries(CREDENTIALS)) {
    test(`with ${name}`, { concurrency: 1 }, (context) => testRow(context, browser, credential));
  }
});
