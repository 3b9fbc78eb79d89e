// minigame-parts.test.js: the substitutes of minigame.js give the results of Node's own classes, for seeded random and malformed input.
import assert from "node:assert/strict";
import { test } from "node:test";
import { constants, deflateSync, inflateSync } from "node:zlib";
import { Address } from "../minigame/address.js";
import { inflate } from "../minigame/inflate.js";
import { Utf8Decoder, Utf8Encoder, decodeBase64 } from "../minigame/text.js";
import { Dice } from "../testing/fake-room.js";

const EDGE_UNITS = [0, 0x7f, 0x80, 0x7ff, 0x800, 0xd7ff, 0xd800, 0xdbff, 0xdc00, 0xdfff, 0xe000, 0xfeff, 0xffff];
const EDGE_BYTES = [0, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbb, 0xbf, 0xc0, 0xc1, 0xc2, 0xdf, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5, 0xff];

const randomText = (dice, length) =>
  Array.from({ length }, () => String.fromCharCode(dice.below(2) ? dice.pick(EDGE_UNITS) : dice.below(0x1_0000))).join("");

/** The result of `fn`, or `null` if it throws. */
function attempt(fn) {
  try {
    return fn();
  } catch {
    return null;
  }
}

/** Random bytes with repeated runs of all lengths and distances. */
function compressible(dice, length) {
  const [bytes, alphabet] = [new Uint8Array(length), 1 + dice.below(256)];
  for (let at = 0; at < length; ) {
    const distance = at > 0 && dice.below(8) === 0 ? 1 + dice.below(Math.min(at, 1 << dice.below(16))) : 0;
    const end = Math.min(length, at + (distance ? 3 + dice.below(1 << dice.below(10)) : 1));
    for (; at < end; at += 1) bytes[at] = distance ? bytes[at - distance] : dice.below(1 + dice.below(alphabet));
  }
  return bytes;
}

test("text is encoded as by TextEncoder, also with lone surrogates, and is decoded again", () => {
  const dice = new Dice(1);
  for (let round = 0; round < 3_000; round += 1) {
    const text = randomText(dice, round === 0 ? 200_000 : dice.below(8));
    const bytes = new Utf8Encoder().encode(text);
    assert.deepEqual(bytes, new TextEncoder().encode(text));
    assert.equal(new Utf8Decoder("utf-8", { fatal: true }).decode(bytes.buffer), new TextDecoder().decode(bytes));
  }
});

test("malformed UTF-8 is rejected or replaced as by TextDecoder, with each option", () => {
  const dice = new Dice(2);
  for (const options of [{}, { fatal: true }, { ignoreBOM: true }, { fatal: true, ignoreBOM: true }]) {
    for (let round = 0; round < 5_000; round += 1) {
      const random = Array.from({ length: dice.below(7) }, () => (dice.below(8) ? dice.pick(EDGE_BYTES) : dice.below(256)));
      // The view ends before a byte that would continue a sequence.
      const view = Uint8Array.of(0xe0, ...(dice.below(8) ? [] : [0xef, 0xbb, 0xbf]), ...random, 0x80).subarray(1, -1);
      const [own, expected] = [Utf8Decoder, TextDecoder].map((Decoder) => attempt(() => new Decoder("utf-8", options).decode(view)));
      assert.equal(own, expected, `${view} with ${JSON.stringify(options)}`);
    }
  }
});

test("Base64 is decoded as by atob", () => {
  const dice = new Dice(3);
  for (let length = 0; length < 200; length += 1) {
    const base64 = Buffer.from(Array.from({ length }, () => dice.below(256))).toString("base64");
    assert.equal(decodeBase64(base64), atob(base64));
  }
  for (const base64 of ["A", "AA=A", "AA-_", "é==="]) assert.throws(() => decodeBase64(base64), /invalid Base64/);
});

test("addresses are changed as with URL, and relative ones are rejected", () => {
  const changed = (Class, text) => {
    const url = new Class(text);
    [url.protocol, url.hash] = [url.protocol.replace(/^http/, "ws"), ""];
    const plain = url.href;
    url.searchParams.set("client", "0a");
    return [plain, url.href];
  };
  const addresses = ["wss://a", "HTTP://a:81?x=1#y?z", " https://[::1]:3250/a/b/ ", "ws://a/池 塘?x=%3D&client=1", "ws://u:p@a#"];
  for (const text of addresses) assert.deepEqual(changed(Address, text), changed(URL, text));
  for (const text of ["/play?token=secret", "a.test:3250", "ws://", ""]) {
    assert.throws(() => new Address(text), /^TypeError: invalid address(?!.*secret)/);
  }
});

test("zlib data of each kind of block is decompressed, up to the limit exactly", () => {
  const dice = new Dice(4);
  const { Z_DEFAULT_STRATEGY, Z_FIXED, Z_HUFFMAN_ONLY, Z_RLE } = constants;
  for (let round = 0; round < 200; round += 1) {
    const plain = compressible(dice, dice.below(1 << dice.below(18)));
    const strategy = dice.pick([Z_DEFAULT_STRATEGY, Z_DEFAULT_STRATEGY, Z_FIXED, Z_HUFFMAN_ONLY, Z_RLE]);
    const packed = deflateSync(plain, { level: dice.pick([0, 1, 6, 9]), memLevel: dice.pick([1, 8]), strategy });
    assert.deepEqual(inflate(packed, plain.length), plain);
    if (plain.length > 0) assert.throws(() => inflate(packed, plain.length - 1), /exceeds the limit/);
  }
});

test("damaged and truncated zlib data is rejected if Node rejects it", () => {
  const dice = new Dice(5);
  for (let round = 0; round < 2_000; round += 1) {
    const whole = deflateSync(compressible(dice, dice.below(600)), { level: dice.pick([0, 6, 6]) });
    const packed = round % 4 === 0 ? whole.subarray(0, dice.below(whole.length)) : whole;
    if (packed === whole) packed[dice.below(packed.length)] ^= 1 << dice.below(8);
    assert.deepEqual(attempt(() => Buffer.from(inflate(packed, 1 << 20))), attempt(() => inflateSync(packed)));
  }
});
