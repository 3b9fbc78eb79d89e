// assets.mjs: generates the game's images, sounds and WebAssembly, so that the repository has no binary files.
import { copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { crc32, deflateSync } from "node:zlib";

export const GROUND_COLOR = [20, 90, 160];
export const DOT_COLOR = [250, 120, 30];
export const LEVEL = { x: 100, y: 140, points: 7 };

const SAMPLE_RATE = 44_100;

const RULES = [
  [0, ...Buffer.from("asm"), 1, 0, 0, 0],
  [1, 7, 1, 0x60, 2, 0x7f, 0x7f, 1, 0x7f], // The type (i32, i32) -> i32.
  [3, 2, 1, 0], // One function of that type.
  [7, 7, 1, 3, ...Buffer.from("add"), 0, 0], // Its exported name.
  [10, 9, 1, 7, 0, 0x20, 0, 0x20, 1, 0x6a, 0x0b], // Its code, which adds the parameters.
];

/** @param {string} directory */
export function writeGame(directory) {
  mkdirSync(join(directory, "art"), { recursive: true });

  const copied = { "index.html": "index.html", "game.js": "game.js", "phaser.js": "../node_modules/phaser/dist/phaser.esm.min.js" };
  for (const [name, source] of Object.entries(copied)) copyFileSync(new URL(source, import.meta.url), join(directory, name));

  const generated = {
    "art/ground^1.png": png(256, GROUND_COLOR),
    "art/dot@2x.png": png(32, DOT_COLOR),
    "beep.wav": wav(1),
    "music.wav": wav(120),
    "level.tmj": JSON.stringify(LEVEL),
    "rules.wasm": Buffer.from(RULES.flat()),
  };
  for (const [name, content] of Object.entries(generated)) writeFileSync(join(directory, name), content);
}

/**
 * Encodes a square in one RGB color.
 * @param {number} side
 * @param {number[]} color
 */
function png(side, color) {
  const signature = Buffer.from("\x89PNG\r\n\x1a\n", "latin1");
  const header = Buffer.from([...uint32(side), ...uint32(side), 8, 2, 0, 0, 0]);
  const row = Buffer.from([0, ...Array(side).fill(color).flat()]);
  const pixels = deflateSync(Buffer.alloc(side * row.length, row));
  return Buffer.concat([signature, chunk("IHDR", header), chunk("IDAT", pixels), chunk("IEND", Buffer.alloc(0))]);
}

/**
 * @param {string} type
 * @param {Buffer} content
 */
function chunk(type, content) {
  const checked = Buffer.concat([Buffer.from(type), content]);
  return Buffer.concat([uint32(content.length), checked, uint32(crc32(checked))]);
}

/** @param {number} value */
function uint32(value) {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

/**
 * Encodes a tone.
 * @param {number} seconds
 */
function wav(seconds) {
  const period = Uint8Array.from({ length: 100 }, (_, index) => 128 + 40 * Math.sin((index * Math.PI) / 50));
  const samples = Buffer.alloc(seconds * SAMPLE_RATE, period);

  const header = Buffer.alloc(44);
  header.write("RIFF", 0);
  header.writeUInt32LE(36 + samples.length, 4);
  header.write("WAVEfmt ", 8);
  header.writeUInt32LE(16, 16); // The length of the format's fields.
  header.writeUInt16LE(1, 20); // PCM.
  header.writeUInt16LE(1, 22); // Channels.
  header.writeUInt32LE(SAMPLE_RATE, 24);
  header.writeUInt32LE(SAMPLE_RATE, 28); // Bytes per second.
  header.writeUInt16LE(1, 32); // Bytes per frame.
  header.writeUInt16LE(8, 34); // Bits per sample.
  header.write("data", 36);
  header.writeUInt32LE(samples.length, 40);
  return Buffer.concat([header, samples]);
}
