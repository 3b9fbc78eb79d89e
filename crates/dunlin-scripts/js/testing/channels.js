// `TestChannels`: what a test server's rooms and routes have published, with the checks of `dunlin-channels`.

import { isDeepStrictEqual } from "node:util";
import { ApiError } from "../embedder.js";
import { encodeShown } from "../payloads.js";

/** @typedef {{ channel: string, event: string, data: unknown, id?: string, author?: string }} Publication */

const BODY_LEN_MAX = 64 << 10;

export class TestChannels {
  /** @type {(Publication & { position?: string })[]} */
  #sent = [];
  #namespaces;

  /** @param {readonly string[]} namespaces */
  constructor(namespaces) {
    this.#namespaces = namespaces;
  }

  /** @param {string} channel */
  eventsIn(channel) {
    return this.#sent.filter((item) => item.channel === channel).map(({ event, data }) => ({ name: event, data }));
  }

  /** Returns the item's position. @param {Publication} item */
  publish(item) {
    this.#check(item);
    const history = this.#sent.filter(({ channel, position }) => channel === item.channel && position);
    const original = history.find(({ id }) => id !== undefined && id === item.id);
    const position = original?.position ?? `${history.length + 1}-1`;

    if (!original) {
      this.#sent.push({ ...item, position });
    } else if (!isDeepStrictEqual(original, { ...item, position })) {
      throw new ApiError(409, "the channel already has a different item with this ID", "id_conflict");
    }
    return position;
  }

  /** @param {Publication} item */
  pass(item) {
    this.#check(item);
    this.#sent.push(item);
  }

  /** @param {Publication} item */
  #check({ channel, data }) {
    const [, namespace] = channel.match(/^([^:]+):./) ?? [];
    if (!namespace) throw new ApiError(400, "the name of a channel is a namespace, a colon and a key, such as `chat:pond`");

    const len = Buffer.byteLength(encodeShown(data, "data"));
    if (len > BODY_LEN_MAX) throw new ApiError(413, `the body of the item has ${len} bytes, and may have ${BODY_LEN_MAX}`, "too_large");
    if (!this.#namespaces.includes(namespace)) {
      throw new ApiError(404, `no node serves the channel namespace \`${namespace}\`: add it to the test's \`channels\``, "no_namespace");
    }
  }
}
