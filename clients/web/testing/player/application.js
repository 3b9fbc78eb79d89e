// application.js: the application's part of a client script. It calls the client, and translates what that reports into events.
import { subscribe } from "../../channels.js";
import { connect, leaveRoom, retryWhileFull } from "../../dunlin.js";
import { sync } from "../../sync.js";

/** @typedef {import("./player.js").Step} Step */
/** @typedef {import("../../dunlin.js").DunlinError} DunlinError */

/** Reasons of scripts, where they differ from the codes of errors. @type {Record<string, string>} */
const END_REASONS = { closed: "application", connect_timeout: "timeout", expired: "kicked", unreachable: "lost" };
/** @type {Record<string, string>} */
const FAILURE_REASONS = { timeout: "timeout", dropped: "disconnected", closed: "disconnected", kicked: "disconnected", not_connected: "unsent" };

export class Application {
  #client;
  #observe;
  /** Results of the steps with `as`. @type {Map<string, any>} */
  #handles = new Map();

  /**
   * @param {Step} options
   * @param {any} WebSocket
   * @param {(seen: Step) => void} observe
   */
  constructor(options, WebSocket, observe) {
    const { reconnect, users } = options;
    let calls = 0;
    this.#observe = observe;
    this.#client = connect(options.url, {
      WebSocket,
      api: options.api,
      connectTimeout: options.connect_timeout_ms,
      timeout: options.request_timeout_ms,
      receiveLimit: options.receive_limit,
      reconnect: reconnect ? { minDelay: reconnect.min_ms, maxDelay: reconnect.max_ms, attempts: reconnect.attempts } : false,
      resume: options.resume ?? false,
      gather: options.gather,
      user: users ? () => users[Math.min(calls++, users.length - 1)] : options.user,
    });
    this.#client.on("state", (change) => this.#handleState(change));
    this.#client.on("$outdated", ({ current }) => observe({ event: "outdated", current }));
    for (const route of options.pushes) this.#client.on(route, (body) => observe({ event: "push", route, body }));
  }

  /** @param {Step} step */
  act(step) {
    const report = (/** @type {Step} */ seen) => this.#observe({ ...seen, of: step.as ?? step.of });
    const handle = this.#call(step, this.#handles.get(step.of), report);
    if (step.as) this.#handles.set(step.as, handle);
  }

  /**
   * @param {Step} step
   * @param {any} handle The one that the step names in `of`.
   * @param {(seen: Step) => void} report
   */
  #call(step, handle, report) {
    const [client, { route, body }] = [this.#client, step];
    switch (step.app) {
      case "request": {
        const controller = new AbortController();
        reportOutcome(client.request(route, body, { timeout: step.timeout_ms, signal: controller.signal }), report);
        return controller;
      }
      case "retry_while_full":
        return this.#retryWhileFull(step, report);
      case "leave":
        return reportOutcome(leaveRoom(client, step.service, { room: step.room }), report);
      case "notify":
        return client.notify(route, body) || report({ event: "failure", reason: "unsent" });
      case "cancel":
        return handle.abort();
      case "close":
        return client.close();
      case "check":
        return client.check({ timeout: step.timeout_ms }).then((alive) => report({ event: "checked", alive }));
      case "renew":
        return reportOutcome(client.renewLogin(step.user), report);
      case "stay":
        return { close: this.#stay(step, report) };
      case "sync":
        return reportValues(sync(client, route, body, { room: step.room, tied: step.tied, startsOver: step.starts_over }), report);
      case "subscribe":
        return reportItems(subscribe(client, step.channel, { since: step.position, last: step.last, retryDenied: step.retry_denied }), report);
      case "presence":
        return reportValues(handle.presence(), report);
      case "send":
        return reportOutcome(handle.send(step.name, body), report);
      case "pass":
        return handle.pass(step.name, body);
      case "set_info":
        return handle.setInfo(body);
      case "update_info":
        return handle.updateInfo(body);
      case "history":
        return reportPage(handle.history({ after: step.after, limit: 10 }), report);
      case "inspect":
        return report(statusOf(handle));
      case "release":
        return handle.close();
      default:
        throw new Error("unknown action of the application");
    }
  }

  /**
   * @param {Step} step
   * @param {(seen: Step) => void} report
   */
  #stay({ route, body }, report) {
    return this.#client.stay(route, body, (answer) => report({ event: "entered", body: answer }), {
      ended: (reason) => reason === "left" || report({ event: "ended", reason }),
      failed: (error) => report(failureOf(error)),
    });
  }

  /**
   * @param {Step} step
   * @param {(seen: Step) => void} report
   */
  #retryWhileFull({ route, body, timeout_ms: timeout }, report) {
    const controller = new AbortController();
    const { signal } = controller;
    const request = () => this.#client.request(route, body, { signal });
    const waiting = (/** @type {DunlinError} */ { code }) => report({ event: "waiting", code });

    reportOutcome(retryWhileFull(this.#client, request, { signal, timeout, waiting }), report);
    return controller;
  }

  /** @param {Step} change */
  #handleState({ state, previous, reason, resume }) {
    if (state === "connected") {
      const { handshake, isOutdated } = this.#client;
      this.#observe({ event: state, session: resume?.outcome ?? "new", lost: resume?.lost, user: handshake?.user, outdated: isOutdated });
    } else if (state === "closed" || previous === "connected") {
      const event = state === "closed" ? state : "reconnecting";
      this.#observe({ event, reason: END_REASONS[reason.code] ?? reason.code, code: reason.details?.code, message: reason.message });
    }
  }
}

/**
 * @param {Promise<unknown>} call
 * @param {(seen: Step) => void} report
 */
function reportOutcome(call, report) {
  call.then((body) => report({ event: "answer", body }), (error) => error.code === "aborted" || report(failureOf(error)));
}

/**
 * @param {import("../../sync.js").Synced<any>} synced
 * @param {(seen: Step) => void} report
 */
function reportValues(synced, report) {
  synced.subscribe((value) => value !== undefined && report({ event: "value", value }));
  synced.watchStatus((status) => reportEnd(status, report));
  return synced;
}

/**
 * @param {import("../../channels.js").Channel} channel
 * @param {(seen: Step) => void} report
 */
function reportItems(channel, report) {
  channel.onItem(({ position, event, body, from }) => report({ event: "item", position, name: event, body, from }));
  channel.on("reset", () => report({ event: "reset" }));
  channel.onCut(() => report({ event: "cut" }));
  channel.onErased(({ positions, all }) => report({ event: "erased", positions, all }));
  /** @type {(body: unknown, item: import("../../channels.js").Item) => void} */
  const reportPassing = (body, { event, from, isPassing }) => isPassing && report({ event: "passing", name: event, body, from });
  channel.on("typing", reportPassing);
  channel.onClient("typing", reportPassing);
  channel.watchStatus((status) => reportEnd(status, report));
  return channel;
}

/**
 * @param {Promise<{ items: { position: string }[], next?: string, isCut?: boolean }>} call
 * @param {(seen: Step) => void} report
 */
function reportPage(call, report) {
  call.then(
    ({ items, next, isCut = false }) => report({ event: "page", positions: items.map(({ position }) => position), next, cut: isCut }),
    (error) => report(failureOf(error)),
  );
}

/**
 * @param {import("../../sync.js").SyncStatus} status
 * @param {(seen: Step) => void} report
 */
function reportEnd({ state, reason, error }, report) {
  if (state === "ended" && reason !== "left" && reason !== "disconnected") report({ event: "ended", reason, code: error?.code });
}

/** @param {any} handle */
function statusOf(handle) {
  const { state, undoneMs: undone, hasUndoneCalls = false, hasStartedOver = false } = handle.status;
  return {
    event: "status",
    live: state === "live",
    has_value: handle.value !== undefined,
    position: handle.position,
    now: handle.now?.(),
    undone,
    undone_calls: hasUndoneCalls,
    started_over: hasStartedOver,
  };
}

/** @param {DunlinError} error */
function failureOf({ code, message, details }) {
  return { event: "failure", reason: FAILURE_REASONS[code] ?? "server", code, message, details };
}
