// Routes each incoming packet and message to the part that handles it. An error that it throws ends the
// connection.
import { bytesOf } from "./bytes.js";
import { protocolError } from "./errors.js";
import { decodeMessage, readVarint } from "./message.js";
import { MESSAGE, PACKET } from "./protocol.js";
import { handleRoomEvent } from "./stay.js";

/** @import { Link } from "./link.js" */
/** @import { Parts } from "./parts.js" */
/** @import { Packet } from "./protocol.js" */

/** An event with the name of its room. room.js asks for this form. */
const ROOM_EVENT = "$room.event";

const OWN_PUSHES = new Set([
  "$login.expires", "$login.user", "$session.gap", "$session.invited",
  "$room.opened", "$room.lost", "$room.ended", "$room.left", ROOM_EVENT,
]);

export class Receiver {
  #parts;

  /** @param {Parts} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /**
   * @param {Link} link
   * @param {Packet} packet
   */
  handlePacket(link, { type, body }) {
    const { admission, bodies, client, connection, heartbeat, session } = this.#parts;
    if (type === PACKET.kick) return admission.handleKick(body);

    if (connection.isAdmitted) {
      if (type === PACKET.data) return this.#handleData(link, body);
      if (type === PACKET.heartbeat) return heartbeat.handleHeartbeat(link);
      if (type === PACKET.received && session?.isGranted) return session.acknowledge(readVarint(body, 0)[0]);
    } else {
      if (type === PACKET.handshake) return admission.handleResponse(link, bodies.decode(body, "$handshake"));
      // A gate names itself if the URL has a hint. This connection takes whichever gate it has reached.
      if (type === PACKET.heartbeat || type === PACKET.gate) return;
    }
    throw protocolError(`unexpected packet type ${type} while ${client.state}`);
  }

  /**
   * @param {Link} link
   * @param {Uint8Array} bytes
   */
  handleMessage(link, bytes) {
    const { inbox } = link;
    const { type, id, route, flags, body } = decodeMessage(bytes, inbox.dictionary);
    // The next session enters the same rooms, so this one's pushes would repeat or undo its own.
    if (type === MESSAGE.push && link.isReplaced) {
      link.hasDroppedPushes ||= !route.startsWith("$") || route === ROOM_EVENT;
      return;
    }
    if (type === MESSAGE.push) return this.#handlePush(route, body);
    if (type !== MESSAGE.response) throw protocolError(`unexpected message type ${type}`);

    // A response follows its handler's pushes, so it must not suggest that all of them have arrived.
    if (link.hasDroppedPushes) this.#parts.stays.handleGap("replaced");
    link.hasDroppedPushes = false;
    this.#parts.calls.handleResponse(id, flags, body);
    inbox.hold();
  }

  /**
   * @param {Link} link
   * @param {Uint8Array} body
   */
  #handleData(link, body) {
    const { driver, session } = this.#parts;
    if (!session?.isGranted) return this.handleMessage(link, body);

    // Counted first: a listener may end the connection, and the gate must not send the packet again.
    const isAckDue = session.count(body.length);
    this.handleMessage(link, body);
    if (driver.link !== link) return;

    if (isAckDue) link.sendAck();
    else link.planAck();
  }

  /**
   * @param {string} route
   * @param {Uint8Array} body
   */
  #handlePush(route, body) {
    const { bodies, client, listeners } = this.#parts;
    const isOwn = OWN_PUSHES.has(route);
    const recipients = listeners.ofPush(route);
    if (recipients.length === 0) listeners.reportUndelivered(route);

    let value;
    try {
      if (isOwn || recipients.some(({ binary }) => !binary)) value = bodies.decode(body, route);
    } catch (/** @type {any} */ cause) {
      if (cause.code === "inexact") return listeners.reportInexact(cause);
      return listeners.emit("error", protocolError(`malformed push of ${route}: ${cause.message}`, cause));
    }

    for (const { fn, binary, copy } of recipients) {
      const bytes = binary && bodies.unwrap(body);
      if (bytes) listeners.call(fn, copy ? bytes.slice() : bytes);
      else listeners.call(fn, value);
    }
    if (isOwn && client.state !== "closed") this.#handleOwnPush(route, value ?? {});
  }

  /**
   * Handles one of the framework's own pushes.
   * @param {string} route
   * @param {any} value
   */
  #handleOwnPush(route, value) {
    const { bodies, client, gatherer, heartbeat, listeners, login, stays, users } = this.#parts;
    if (route === "$login.expires") {
      if (client.state === "connected") login.handleExpiry(value.in_ms);
    } else if (route === "$login.user") {
      users.handlePush(value);
    } else if (route === "$session.gap") {
      stays.handleGap(value.reason ?? null);
    } else if (route === "$room.opened") {
      for (const stay of stays.list()) stay.handleOpened(value);
      if (client.state === "connected") heartbeat.checkSilence();
    } else if (route === ROOM_EVENT) {
      // The client's own listeners receive the event as they would without its room.
      for (const { fn, binary } of listeners.ofPush(value.name)) {
        listeners.call(fn, binary ? bytesOf(bodies.encode(value.data)) : value.data);
      }
    } else if (route === "$session.invited") {
      gatherer?.handleInvitation(value);
    } else {
      gatherer?.handleLeft(value);
      handleRoomEvent(stays.list(), route, value);
    }
  }
}
