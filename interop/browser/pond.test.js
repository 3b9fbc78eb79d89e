// pond.test.js: the pure parts of the demo's page: gates, what the school knows, words for the cluster, coloured source.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { clock, leaderText, linkText, radiusOf } from "../../crates/dunlin-demo/page/cluster.js";
import { Gates } from "../../crates/dunlin-demo/page/gates.js";
import { DELAY, Mine, POND_LEN, School } from "../../crates/dunlin-demo/page/school.js";
import { tokenize } from "../../crates/dunlin-demo/page/source.js";

const PORTS = [1, 2, 3];

describe("gates", () => {
  test("the first tab stays with the gate it came from, and the next ones go on to the others", () => {
    assert.deepEqual([0, 1, 2, 3].map((tab) => new Gates(PORTS, 2, tab).port), [2, 3, 1, 2]);
  });

  test("a gate that is lost is never the next one", () => {
    for (const random of [0, 0.3, 0.5, 0.9, 0.999999]) {
      const gates = new Gates(PORTS, 2);
      gates.handleLost(() => random);
      assert.notEqual(gates.port, 2);
    }
  });

  test("the only gate is tried again", () => {
    const gates = new Gates([], 7);
    gates.handleLost();
    assert.equal(gates.port, 7);
  });
});

const at = (x, y, node = "n1") => ({ x: x * POND_LEN, y: y * POND_LEN, node, bot: true });

/** A school whose first update, at the time 5,000, had one tadpole. */
function schoolOfOne() {
  const school = new School();
  school.handleAdded("1", at(0.2, 0.5));
  school.handleTime(5_000);
  return { school, tadpole: school.tadpoles.get("1") };
}

function assertNear(value, expected) {
  assert.ok(Math.abs(value - expected) < 1e-9, `${value} is not ${expected}`);
}

describe("the school", () => {
  test("is drawn between two positions by their times, whenever they have arrived", () => {
    const { school, tadpole } = schoolOfOne();
    for (const [x, time] of [[0.2, 5_000], [0.4, 5_100], [0.5, 5_300]]) school.handleChanged("1", at(x, 0.5), time);
    for (const [ms, x] of [[DELAY, 0.2], [25, 0.25], [50, 0.35], [125, 0.45], [900, 0.5]]) {
      school.swim(ms / 1000);
      assertNear(tadpole.x, x);
    }
    assert.ok(Math.cos(tadpole.heading) > 0.999);
  });

  test("starts a resting tadpole from where it is drawn", () => {
    const { school, tadpole } = schoolOfOne();
    school.swim(60);
    school.handleChanged("1", at(0.4, 0.5), 65_000);
    school.handleTime(65_000);
    school.swim(DELAY / 2 / 1000);
    assertNear(tadpole.x, 0.3);
  });

  test("follows a clock that has jumped back", () => {
    const { school, tadpole } = schoolOfOne();
    school.handleTime(0);
    school.handleChanged("1", at(0.4, 0.5), 0);
    school.swim(DELAY / 2 / 1000);
    assertNear(tadpole.x, 0.3);
  });

  test("keeps few positions while nothing is drawn, as in a hidden tab", () => {
    const { school, tadpole } = schoolOfOne();
    for (let time = 5_060; time < 65_000; time += 60) {
      school.handleChanged("1", at(0.4, 0.5), time);
      school.handleTime(time);
    }
    assert.ok(tadpole.path.length < 100, `${tadpole.path.length} positions`);
  });

  test("has fading rings for tadpoles that come and go, but not for those of the first update", () => {
    const { school } = schoolOfOne();
    assert.equal(school.rings.length, 0);
    school.handleRemoved("1");
    school.handleAdded("2", at(0.6, 0.5));
    assert.deepEqual([[...school.tadpoles.keys()], school.rings.length], [["2"], 2]);
    school.swim(5);
    assert.equal(school.rings.length, 0);
  });

  test("ignores changes of a tadpole that was not added, such as our own", () => {
    const { school } = schoolOfOne();
    school.handleChanged("2", at(0.6, 0.5), 5_060);
    school.handleRemoved("2");
    assert.deepEqual([school.tadpoles.size, school.rings.length], [1, 0]);
  });

  test("keeps a tadpole whose client changes its node, in the colour of the new one", () => {
    const { school, tadpole } = schoolOfOne();
    school.handleChanged("1", at(0.3, 0.5, "n2"), 5_060);
    assert.deepEqual([school.tadpoles.get("1") === tadpole, tadpole.node, school.rings.length], [true, "n2", 0]);
  });

  test("settles at once when nothing is animated", () => {
    const { school, tadpole } = schoolOfOne();
    school.handleChanged("1", at(0.8, 0.1), 5_060);
    school.settle();
    assert.deepEqual([tadpole.x, tadpole.y], [0.8, 0.1]);
  });
});

describe("our own tadpole", () => {
  test("follows the pointer no faster than it can, and not onto the shore", () => {
    const mine = new Mine();
    mine.follow(7, -1);
    const { x } = mine;
    mine.swim(0.1);
    assert.ok(mine.x > x && mine.x - x < 0.06);
    for (let step = 0; step < 200; step += 1) mine.swim(0.1);
    assert.deepEqual(mine.spot, { x: POND_LEN, y: 0 });
  });

  test("is where the server has it after the page was loaded again", () => {
    const mine = new Mine();
    mine.place({ x: POND_LEN / 4, y: POND_LEN / 2 });
    assert.deepEqual([mine.x, mine.y], [0.25, 0.5]);
    for (let step = 0; step < 100; step += 1) mine.swim(0.1);
    assert.ok(Math.hypot(mine.x - 0.25, mine.y - 0.5) < 0.1);
  });

  test("stays where it is while no time passes", () => {
    const mine = new Mine();
    mine.swim(0);
    mine.follow(0.9, 0.9);
    mine.swim(0);
    assert.deepEqual([mine.x, mine.y], [0.5, 0.55]);
  });
});

describe("words and sizes", () => {
  test("links say how long, or that they are cut", () => {
    const text = (phase, rtt_ms) => linkText({ phase, rtt_ms });
    assert.deepEqual(
      [text("up", 0.44), text("up", 23.4), text("up", null), text("cut", 0.4), text("down", null)],
      ["0.4 ms", "23 ms", "…", "cut", "–"],
    );
  });

  test("the leader is named with its term, and its absence is no alarm", () => {
    const nodes = [{ phase: "up" }];
    assert.equal(leaderText({ leader: "n2", term: 4, nodes }), "n2 leads · term 4");
    assert.match(leaderText({ leader: null, term: 0, nodes }), /traffic continues/);
  });

  test("a node grows with its sessions, within bounds", () => {
    assert.ok(radiusOf(0) < radiusOf(10) && radiusOf(10) < radiusOf(20));
    assert.equal(radiusOf(1e9), 44);
  });

  test("time is in minutes and seconds", () => {
    assert.deepEqual([clock(0), clock(61_900), clock(3_600_000)], ["0:00", "1:01", "60:00"]);
  });
});

describe("source", () => {
  test("pieces of a line together are the line, with their kinds", () => {
    const line = '    async fn enter(&self) -> Result<String> { Ok("x".into()) } // done';
    const pieces = tokenize(line);
    assert.equal(pieces.map(({ text }) => text).join(""), line);
    const kinds = Object.fromEntries(pieces.map(({ kind, text }) => [text, kind]));
    assert.deepEqual([kinds.async, kinds.Result, kinds['"x"'], kinds["// done"]], ["keyword", "type", "string", "comment"]);
  });
});
