// One socket to a gate: what the client sends on it, and when it acknowledges what it has received.
import { bytesOf } from "./bytes.js";
import { Inbox } from "./inbox.js";
import { varint } from "./message.js";
import { packetOf } from "./packet.js";
import { PACKET } from "./protocol.js";
import { closeSocket } from "./socket.js";

/** @import { Bytes } from "./bytes.js" */
/** @import { Timer } from "./deadline.js" */
/** @import { Settings } from "./parts.js" */
/** @import { Session } from "./session.js" */

export class Link {
  /** Whether the next session has started, while this socket still waits for responses. */
  isReplaced = false;
  /** Whether it has therefore dropped an application's push since its last response. */
  hasDroppedPushes = false;
  sentAt = 0;

  #session;
  #options;
  /** @type {Timer} */
  #ackTimer = 0;

  /**
   * @param {WebSocket} socket
   * @param {Session | null} session
   * @param {Settings} options
   */
  constructor(socket, session, options) {
    this.socket = socket;
    this.inbox = new Inbox(options.receiveLimit, session ? PACKET.gate : PACKET.kick);
    this.#session = session;
    this.#options = options;
  }

  /** @param {Bytes} packet */
  send(packet) {
    this.sentAt = this.#options.now();
    this.socket.send(bytesOf(packet));
  }

  /**
   * @param {Bytes} packet
   * @param {number | null} id The ID of its request.
   */
  sendData(packet, id) {
    this.#session?.record(packet, id);
    this.send(packet);
  }

  planAck() {
    this.#ackTimer ||= setTimeout(() => this.sendAck(), this.#session?.ackDelay);
  }

  sendAck() {
    this.cancelAck();
    const count = this.#session?.takeAck() ?? null;
    if (count !== null) this.send(packetOf(PACKET.received, varint(count)));
  }

  cancelAck() {
    clearTimeout(this.#ackTimer);
    this.#ackTimer = 0;
  }

  /** @param {[code: number, reason?: string]} codeAndReason */
  close(...codeAndReason) {
    this.cancelAck();
    this.inbox.close();
    closeSocket(this.socket, ...codeAndReason);
  }
}
