// A matter-js world in which a room's bots collide. dunlin's and Colyseus' rooms share it.
import Matter from "matter-js";

const { Bodies, Body, Composite, Engine } = Matter;

/** Bots start on a square grid with this many columns, inside four walls. */
const COLUMNS = 10;
const SPACING = 50;
const SIZE = (COLUMNS + 1) * SPACING;
const RADIUS = 10;
const SPEED = 3;
/** matter-js recommends at least 60 steps per second, which is this many per tick. */
const STEPS = 3;

export class World {
  #engine = Engine.create({ gravity: { scale: 0 } });
  #balls;

  /** @param {{ x: number, y: number }[]} bots Entries of the room's state, which `advance` moves. */
  constructor(bots) {
    this.#balls = bots.map((bot, index) => ({ bot, body: ball(index) }));
    Composite.add(this.#engine.world, [...walls(), ...this.#balls.map(({ body }) => body)]);
  }

  /** @param {number} ms */
  advance(ms) {
    for (let step = 0; step < STEPS; step += 1) Engine.update(this.#engine, ms / STEPS);

    for (const { bot, body } of this.#balls) {
      // Collisions lose energy, and a world at rest would have nothing to synchronize.
      Body.setSpeed(body, SPEED);
      bot.x = body.position.x;
      bot.y = body.position.y;
    }
  }
}

/** @param {number} index */
function ball(index) {
  const x = ((index % COLUMNS) + 1) * SPACING;
  const y = (Math.floor(index / COLUMNS) + 1) * SPACING;
  const body = Bodies.circle(x, y, RADIUS, { restitution: 1, friction: 0, frictionAir: 0 });
  Body.setVelocity(body, { x: SPEED * Math.cos(index), y: SPEED * Math.sin(index) });
  return body;
}

function walls() {
  return [0, SIZE].flatMap((edge) => [
    Bodies.rectangle(edge, SIZE / 2, SPACING, SIZE, { isStatic: true }),
    Bodies.rectangle(SIZE / 2, edge, SIZE, SPACING, { isStatic: true }),
  ]);
}
