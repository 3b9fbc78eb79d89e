// Turns a socket's messages into packets, in order.
import { bytesOf } from "./bytes.js";
import { DunlinError, protocolError } from "./errors.js";
import { inflatePacket, isCompressed } from "./inflate.js";
import { PacketReader } from "./packet.js";
import { nextTask } from "./runtime.js";

/** @import { Dictionary } from "./message.js" */
/** @import { Packet } from "./protocol.js" */

/**
 * One socket's incoming data. It delivers the packets and the socket's end in order, each after the
 * application has handled the previous one.
 */
export class Inbox {
  /** @type {Dictionary | null} */
  dictionary = null;
  /** @type {(packet: Packet) => void} */
  onPacket;
  /** @type {(error: DunlinError) => void} */
  onEnd;
  #reader;
  #limit;
  #unread = [];
  #isHeld = false;
  #isClosed = false;

  /**
   * @param {number} limit Maximum length of a packet body, even after decompression.
   * @param {number} typeMax Greatest valid packet type.
   */
  constructor(limit, typeMax) {
    this.#limit = limit;
    this.#reader = new PacketReader(limit, typeMax);
  }

  /**
   * Delays the next packet until a settled promise's callbacks have run. Browsers run them before a socket's
   * next message, but Node delivers several messages in one task.
   */
  hold() {
    if (this.#isHeld) return;
    this.#isHeld = true;
    Promise.resolve().then(() => (this.#isHeld = false));
  }

  /**
   * @param {ArrayBuffer | ArrayBufferView | string | DunlinError} data A message, or why the socket ended.
   */
  async push(data) {
    const unread = this.#unread;
    if (this.#isClosed || unread.push(data) > 1) return;
    try {
      // Further messages arrive while this loop waits.
      for (; unread.length > 0; unread.shift()) {
        const message = unread[0];
        if (message instanceof DunlinError) throw message;
        if (typeof message === "string") throw protocolError("unexpected text message");
        for (let packet of this.#reader.read(bytesOf(message))) {
          if (this.#isHeld) await new Promise(nextTask);
          if (isCompressed(packet)) packet = await inflatePacket(packet, this.dictionary, this.#limit);
          if (!this.#isClosed) this.onPacket(packet);
          if (this.#isClosed) return;
        }
      }
    } catch (error) {
      if (!this.#isClosed) this.onEnd(error);
    }
  }

  close() {
    this.#isClosed = true;
  }
}
