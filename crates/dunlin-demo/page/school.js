// school.js: positions of the tadpoles between the updates of the server. Pure: no canvas, clock or connection.
//
// The pond is POND_LEN wide and high on the wire and 1 wide and 1 high here.

export const POND_LEN = 10_000;

/** Milliseconds by which the drawn pond is behind the room, so that the next position of a tadpole has arrived. */
export const DELAY = 180;
/** Milliseconds between the two clocks beyond which the drawn pond jumps: after a pause, or in a new room. */
const APART_MAX = 1_000;
/** Time constant in seconds with which the own tadpole approaches the pointer. */
const CATCH_UP = 0.14;
/** Maximum speed of the own tadpole, in widths of the pond per second. */
const SPEED_MAX = 0.55;
/** Seconds for which the ring of an appearing or disappearing tadpole is visible. */
const RING_LIFE = 1.1;
const RINGS_MAX = 40;
const PATH_MAX = 20;

/** All tadpoles except the own one, interpolated by the clock of the room. */
export class School {
  /** By key. `path` has the positions that a tadpole has not reached yet, each with its time. */
  tadpoles = new Map();
  rings = [];
  /** Whether the pond is out of reach, so that the positions are old. */
  isStale = false;
  /** The time of the room that is drawn; `null` before the first update. */
  #time = null;

  handleAdded(key, { node, bot, ...spot }) {
    const { x, y } = scaled(spot);
    const tadpole = { node, bot, x, y, path: [], heading: (x * 97 + y * 61) % (2 * Math.PI), speed: 0 };
    this.tadpoles.set(key, tadpole);
    // Tadpoles of the first update have not just appeared.
    if (this.#time !== null) this.#ring(tadpole);
  }

  handleChanged(key, { node, ...spot }, time) {
    const tadpole = this.tadpoles.get(key);
    if (!tadpole) return;
    tadpole.node = node;
    tadpole.path.push({ ...scaled(spot), time });
    // A hidden tab gets updates, but draws nothing.
    if (tadpole.path.length > PATH_MAX) tadpole.path.shift();
  }

  handleRemoved(key) {
    if (this.tadpoles.has(key)) this.#ring(this.tadpoles.get(key));
    this.tadpoles.delete(key);
  }

  /** Ends an update with this time. Updates arrive unevenly, so each corrects the drawn time only by a part. */
  handleTime(time) {
    const apart = this.#time === null ? Infinity : time - DELAY - this.#time;
    if (Math.abs(apart) <= APART_MAX) {
      this.#time += apart / 10;
      return;
    }
    this.#time = time - DELAY;
    this.#finishPaths();
  }

  #ring({ x, y, node }) {
    this.rings.push({ x, y, node, age: 0 });
    if (this.rings.length > RINGS_MAX) this.rings.shift();
  }

  /** Moves all tadpoles along their paths for some seconds. */
  swim(seconds) {
    if (this.#time === null) return;
    const before = this.#time;
    this.#time += seconds * 1000;
    for (const tadpole of this.tadpoles.values()) {
      const { x, y } = advance(tadpole, before, this.#time);
      move(tadpole, x - tadpole.x, y - tadpole.y, seconds);
    }
    for (const ring of this.rings) ring.age += seconds / RING_LIFE;
    this.rings = this.rings.filter(({ age }) => age < 1);
  }

  /** Moves all tadpoles to their last positions at once, and removes the rings. */
  settle() {
    this.#finishPaths();
    this.rings = [];
  }

  #finishPaths() {
    for (const tadpole of this.tadpoles.values()) {
      const { x, y } = tadpole.path.at(-1) ?? tadpole;
      turn(tadpole, x - tadpole.x, y - tadpole.y, 1);
      Object.assign(tadpole, { x, y, path: [] });
    }
  }
}

/** The own tadpole: it follows the pointer, and swims in a slow circle without one. */
export class Mine {
  x = 0.5;
  y = 0.55;
  heading = 0;
  speed = 0;
  to = null;
  #idle = 0;
  #home = { x: 0.5, y: 0.55 };

  /** Places the tadpole at a position of the server. */
  place(spot) {
    this.#home = scaled(spot);
    Object.assign(this, this.#home);
  }

  /** Sets the position of the pointer, limited to the pond. */
  follow(x, y) {
    this.to = { x: Math.min(1, Math.max(0, x)), y: Math.min(1, Math.max(0, y)) };
  }

  swim(seconds) {
    if (this.to) {
      approach(this, this.to, seconds, SPEED_MAX);
      return;
    }
    this.#idle += seconds * 0.8;
    const x = this.#home.x + 0.05 * Math.cos(this.#idle);
    const y = this.#home.y + 0.07 * Math.sin(this.#idle);
    approach(this, { x, y }, seconds);
  }

  /** The position in the unit of the server. */
  get spot() {
    return { x: Math.round(this.x * POND_LEN), y: Math.round(this.y * POND_LEN) };
  }
}

function scaled({ x, y }) {
  return { x: x / POND_LEN, y: y / POND_LEN };
}

/** The position at `now` of a tadpole that was drawn at `before`. Removes the passed part of its path. */
function advance({ x, y, path }, before, now) {
  let from = { x, y, time: before };
  while (path[0]?.time <= now) from = path.shift();
  const [to] = path;
  if (!to) return from;
  const part = (now - from.time) / (to.time - from.time);
  return { x: from.x + (to.x - from.x) * part, y: from.y + (to.y - from.y) * part };
}

function approach(tadpole, to, seconds, speedMax = Infinity) {
  const part = 1 - Math.exp(-seconds / CATCH_UP);
  let [dx, dy] = [(to.x - tadpole.x) * part, (to.y - tadpole.y) * part];
  const way = Math.hypot(dx, dy);
  if (way > 0 && way > speedMax * seconds) [dx, dy] = [(dx * speedMax * seconds) / way, (dy * speedMax * seconds) / way];
  move(tadpole, dx, dy, seconds);
}

/** Moves a tadpole. Its heading, and the speed at which its tail beats, follow smoothly. */
function move(tadpole, dx, dy, seconds) {
  const part = 1 - Math.exp(-seconds / 0.1);
  tadpole.x += dx;
  tadpole.y += dy;
  turn(tadpole, dx, dy, part);
  const speed = seconds > 0 ? Math.hypot(dx, dy) / seconds : 0;
  tadpole.speed += (speed - tadpole.speed) * part;
}

/** Turns towards a direction by a part of the angle. A tadpole that does not move keeps its heading. */
function turn(tadpole, dx, dy, part) {
  if (Math.hypot(dx, dy) < 1e-5) return;
  const off = Math.atan2(dy, dx) - tadpole.heading;
  tadpole.heading += Math.atan2(Math.sin(off), Math.cos(off)) * part;
}
