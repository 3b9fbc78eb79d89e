// Colyseus' encoder and decoder on a scene, called as its rooms and clients call them. Prints a JSON line.

import assert from "node:assert/strict";

import { Decoder, Encoder, StateView, schema, t } from "@colyseus/schema";

import { scene, timeOfTick } from "./measure.mjs";

Encoder.BUFFER_SIZE = 1 << 20;

const position = () => (scene.has_integers ? t.int16() : t.float32());
const Entity = schema({ name: t.string(), x: position(), y: position(), angle: t.float32(), health: t.uint8(), team: t.uint8() }, "Entity");
const World = schema({ entities: scene.views.length > 0 ? t.map(Entity).view() : t.map(Entity) }, "World");

const world = new World();
const encoder = new Encoder(world);
const entities = scene.entities.map(([id, fields]) => {
  const entity = new Entity(fields);
  world.entities.set(id, entity);
  return entity;
});
const views = scene.views.map((indexes) => {
  const view = new StateView();
  for (const index of indexes) view.add(entities[index]);
  return view;
});
const step = scene.has_integers ? 1 : 0.37;

/**
 * Moves entities, and encodes the patch of each member. The bytes are valid only during `send`.
 * @param {number[]} moving
 * @param {(patch: Uint8Array, member: number) => void} send
 */
function tick(moving, send) {
  for (const index of moving) {
    const entity = entities[index];
    entity.x += step;
    entity.y += step;
  }
  const cursor = { offset: 0 };
  const shared = encoder.encode(cursor);
  if (views.length === 0) send(shared, 0);
  const sharedEnd = cursor.offset;
  views.forEach((view, member) => send(encoder.encodeView(view, sharedEnd, cursor), member));
  encoder.discardChanges();
}

/** The snapshot of the first member. */
function encodeSnapshot() {
  // The changes that built the world are not part of any patch.
  tick([], () => {});
  const cursor = { offset: 0 };
  const shared = encoder.encodeAll(cursor);
  return new Uint8Array(views.length === 0 ? shared : encoder.encodeAllView(views[0], cursor.offset, cursor));
}

const snapshot = encodeSnapshot();
/** @type {Uint8Array[]} */
const patches = [];
let patchesLength = 0;
for (const moving of scene.ticks) {
  tick(moving, (patch, member) => {
    patchesLength += patch.length;
    if (member === 0) patches.push(new Uint8Array(patch));
  });
}

let decoder = new Decoder(new World());
const clientUs = timeOfTick(() => {
  decoder = new Decoder(new World());
  decoder.decode(snapshot);
  return () => patches.forEach((patch) => decoder.decode(patch));
});
const seen = scene.views[0] ?? [...entities.keys()];
assert.equal(decoder.state.entities.size, seen.length);
for (const index of seen) assert.equal(decoder.state.entities.get(scene.entities[index][0])?.x, Math.fround(entities[index].x));

const serverUs = timeOfTick(() => () => scene.ticks.forEach((moving) => tick(moving, () => {})));

console.log(
  JSON.stringify({
    bytes: patchesLength / scene.ticks.length / Math.max(views.length, 1),
    snapshot_bytes: snapshot.length,
    server_cpu_us_per_op: serverUs,
    // Colyseus always updates in place, so both of dunlin's modes are compared with this time.
    client_cpu_us_per_op: clientUs,
    client_in_place_cpu_us_per_op: clientUs,
  }),
);
