// fake-gate.js: a connected client, and a gate that responds to all of its requests.
import { connect } from "../dunlin.js";
import { fakeWebSocket } from "./fake-socket.js";

const IS_ERROR = 0x20;

export class FakeGate {
  /** The application's requests and notifications. @type {{ route: string, json: any }[]} */
  calls = [];
  /** Responses by route. One with a `code` is an error. @type {Record<string, any>} */
  responses = {};
  WebSocket = fakeWebSocket();

  /** @param {{ after(fn: () => void): void }} t @param {(options: any) => any} [wrap] Receives the client's options. */
  constructor(t, wrap = (options) => options) {
    const options = { WebSocket: this.WebSocket, reconnect: { minDelay: 0, maxDelay: 0 }, user: { name: "ann" } };
    this.client = connect("ws://gate.test/", wrap(options));
    t.after(() => this.client.close());
  }

  get socket() {
    return this.WebSocket.last;
  }

  async welcome() {
    this.socket.welcome({ heartbeat: 30, caps: ["member/1"] });
    await this.settle();
  }

  /** Ends the connection, and admits the client to a new session. */
  async reconnect() {
    const { socket } = this;
    socket.lose();
    while (this.socket === socket) await new Promise((resolve) => setTimeout(resolve, 1));
    await this.welcome();
  }

  /** Responds until the client is silent. */
  async settle() {
    for (;;) {
      await new Promise((resolve) => setImmediate(resolve));
      const messages = this.socket.takeMessages();
      if (messages.length === 0) return;

      for (const { id, route, json } of messages) {
        if (!route.endsWith(".$ack")) this.calls.push({ route, json });
        const response = this.responses[route] ?? {};
        if (id !== null) this.socket.answer(id, response, response.code ? IS_ERROR : 0);
      }
    }
  }

  /** @param {string} route @param {unknown} body */
  async push(route, body) {
    this.socket.push(route, body);
    await this.settle();
  }
}
