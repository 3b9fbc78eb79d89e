// Keeps one TanStack query current, whatever else fetches, cancels or overwrites it.
//
// Invariants: a query is current only after a fetch of all its pages that began after its last change has
// finished. Only the cache's events prove that, because a canceled fetch's promise resolves too. A change
// never cancels a fetch, unless that hangs. A query that no handle follows has no timers.
import { httpStatusOf, isDenial } from "../shared/status.js";

/** @import { Mutation } from "./mutations.js" */
/** @typedef {{ type: string, manual?: boolean, error?: any, meta?: { fetchMore?: unknown } }} Action */
/**
 * The part of TanStack's `Query` that this file uses.
 * @typedef {object} Query
 * @property {{ data: any, fetchStatus: string, dataUpdatedAt: number, dataUpdateCount: number, errorUpdateCount: number }} state
 * @property {(options: undefined, fetchOptions: object) => Promise<unknown>} fetch
 * @property {(options: object) => unknown} cancel
 * @property {(state: object) => void} setState
 * @property {() => void} invalidate
 * @property {() => boolean} isActive
 * @property {() => boolean} isDisabled
 * @property {() => boolean} [isStatic]
 */
/**
 * @typedef {object} Fetch
 * @property {number} version The query's version that its result will have.
 * @property {number} startedAt
 * @property {number} moment When it began, by `nextMoment`.
 * @property {boolean} isOwn Whether this file has started it.
 * @property {"rejected" | "failed"} [attempt] How its last attempt ended, while TanStack retries.
 */
/** @typedef {"pause" | "late" | "timeout" | "pin" | "echo"} TimerName */

/** The version of data that didn't come from a fetch of all pages, or whose age is unknown. */
const UNKNOWN = -1;
/** The longest pause after a refetch. It doubles with each further failure, up to the maximum. */
const PAUSE_MS = 500;
const PAUSE_MAX_MS = 15_000;
/**
 * Many infinite lists load no further page while `isFetching`. So after a refetch, such a list pauses for a
 * multiple of the time that it took, up to the maximum.
 */
const LIST_PAUSE_FACTOR = 3;
const LIST_PAUSE_MAX_MS = 3000;
/** How long a change can wait for its fetch while the state stays `live`. It exceeds each routine pause. */
const LATE_MS = 5000;
/** How long a fetch that can't bring the change may delay the one that can. */
export const OUTDATED_TIMEOUT_MS = 10_000;
/** When a refetch counts as hung. It doubles with each timeout, so that even a very long list finishes. */
const FETCH_TIMEOUT_MS = 40_000;
/** How long mutations may delay a refetch without any of them starting or settling. */
const PIN_TIMEOUT_MS = 30_000;
/** How long a successful mutation's refetch waits for its change, so that one fetch serves both. */
const ECHO_MS = 1000;
/** The 4xx statuses that can end without a change of the data. */
const TRANSIENT_STATUSES = [401, 403, 408, 425, 429];

let lastMoment = 0;

/** Orders fetches and changes, which the clock can't do: it has ties, and can go backward. */
export function nextMoment() {
  lastMoment += 1;
  return lastMoment;
}

export class TrackedQuery {
  /** The number of changes so far. */
  version = 0;
  /** Why the query is still stale. @type {{ error: unknown, version: number } | null} */
  failure = null;

  #query;
  #fetchedVersion = UNKNOWN;
  /** When the fetch of that version began. */
  #fetchedMoment = 0;
  #changedAt = -Infinity;
  /** @type {Fetch | null} */
  #fetch = null;
  #failures = 0;
  #timeoutMs = FETCH_TIMEOUT_MS;
  /** Whether a fetch has just failed with 401 or 403. */
  #isDenied = false;
  /**
   * `late` after `LATE_MS`, and then `stuck` unless a fetch is on its way.
   * @type {"none" | "late" | "stuck"}
   */
  #delay = "none";
  /** The mutations whose optimistic updates a fetch would revert. @type {Set<Mutation>} */
  #pins = new Set();
  /** @type {Map<TimerName, ReturnType<typeof setTimeout>>} */
  #timers = new Map();

  /**
   * @param {Query} query
   * @param {() => void} wake Schedules a call of `advance`.
   */
  constructor(query, wake) {
    this.#query = query;
    this.wake = wake;
    if (query.state.fetchStatus !== "idle") this.#beginFetch(UNKNOWN);
  }

  get isBehind() {
    return this.failure !== null || this.#delay === "stuck";
  }

  /** @param {number} version */
  hasReached(version) {
    // TanStack retries even a 404 for several seconds, and each attempt sees the latest changes.
    return this.#fetchedVersion >= version || (this.#fetch?.attempt === "rejected" && !this.#isPaused);
  }

  /** @param {string} type A `refetchType` of `invalidateQueries`. */
  isOfType(type) {
    if (this.#query.isDisabled() || this.#query.isStatic?.()) return false;
    return type === "all" || type === (this.#query.isActive() ? "active" : "inactive");
  }

  handleChange() {
    this.version += 1;
    this.#changedAt = Date.now();
    this.#stop("echo");
    this.wake();
  }

  /** @param {number} moment When a change was announced, possibly while no filter matched this query. */
  handleEarlierChange(moment) {
    const hasOlderData = this.#fetchedVersion === this.version && this.#fetchedMoment < moment;
    const hasOlderFetch = this.#fetch?.version === this.version && this.#fetch.moment < moment;
    if (hasOlderData || hasOlderFetch) this.handleChange();
    else this.wake();
  }

  /** @param {Action} action */
  handleAction({ type, manual, error, meta }) {
    const { fetchStatus, dataUpdateCount, errorUpdateCount } = this.#query.state;
    const wasReset = type === "setState" && dataUpdateCount + errorUpdateCount === 0;
    if (wasReset) this.#fetchedVersion = UNKNOWN;

    const fetch = this.#fetch;
    if (type === "fetch") return this.#beginFetch(meta?.fetchMore ? UNKNOWN : this.version);
    if (!fetch) return;
    if (type === "failed") fetch.attempt = this.#isResult(fetch, error) ? "rejected" : "failed";
    if (fetchStatus !== "idle") return;

    this.#endFetch();
    if (type === "success" && !manual) this.#handleResult(fetch);
    else if (type !== "error" || isCancellation(error)) this.#pause(0);
    else if (this.#isResult(fetch, error)) this.#handleResult(fetch);
    else this.#handleFailure(fetch, error);
  }

  /** @param {Mutation} mutation */
  pin(mutation) {
    this.#pins.add(mutation);
    this.#stop("pin");
    this.wake();
  }

  /** @param {Mutation} mutation The application has set the query's data while this one was pending. */
  handleSettled(mutation) {
    if (this.#pins.delete(mutation)) this.#stop("pin");

    // A rollback or the mutation's response can overwrite newer data, and a route can succeed without a write.
    this.#fetchedVersion = UNKNOWN;

    const { status, submittedAt } = mutation.state;
    if (status === "success" && this.#changedAt < submittedAt) this.#start("echo", ECHO_MS);
    this.wake();
  }

  /**
   * Does whatever is due.
   * @param {{ isFollowed: boolean, isUsed: boolean, clearsDeniedData: boolean }} demand
   */
  advance({ isFollowed, isUsed, clearsDeniedData }) {
    if (this.#isDenied && clearsDeniedData) {
      this.#fetchedVersion = UNKNOWN;
      this.#query.setState({ data: undefined, dataUpdatedAt: 0 });
    }
    this.#isDenied = false;
    if (this.#pins.size > 0 && this.#fetch?.isOwn) this.#yieldToMutation();

    // Even an outdated fetch clears TanStack's own mark, which has to last beyond the handle.
    const isStale = this.#fetchedVersion < this.version;
    if (isStale && this.version > 0 && this.#pins.size === 0) this.#query.invalidate();

    // A page may unmount a query because of its failure. Forgetting that at once would skip the backoff.
    if (!isFollowed) this.#stop("pause");
    if (!isStale || (!isUsed && !this.#timers.has("pause"))) this.failure = null;

    const isWanted = isStale && isUsed;
    if (!isWanted) this.#stop("echo");

    const mustWait = this.#pins.size > 0 || this.#timers.has("pause") || this.#timers.has("echo");
    if (isWanted && !this.#fetch && !mustWait) this.#refetch();
    this.#watchDelay(isWanted && !this.hasReached(this.version));
    this.#watchHangs(isWanted);
  }

  get #isPaused() {
    return this.#query.state.fetchStatus === "paused";
  }

  /** Whether the running fetch will bring newer data. */
  get #isCatchingUp() {
    return this.#fetch !== null && this.#fetch.version > this.#fetchedVersion;
  }

  /** The number of an infinite list's pages; otherwise 0. */
  get #pageCount() {
    return this.#query.state.data?.pageParams?.length ?? 0;
  }

  #refetch() {
    // The outcome arrives as an action. After a silent cancellation, TanStack still reports the old fetch.
    this.#query.fetch(undefined, { cancelRefetch: true }).catch(() => {});
    if (this.#fetch) this.#fetch.isOwn = true;
    else this.#pause(0);
  }

  /** Cancels a refetch that began before an optimistic update, which its result would revert. */
  #yieldToMutation() {
    const { data, dataUpdatedAt } = this.#query.state;
    this.#query.cancel({ revert: true });
    // Older versions of TanStack also revert the update.
    this.#query.setState({ data, dataUpdatedAt });
  }

  /** @param {number} version */
  #beginFetch(version) {
    this.#endFetch();
    this.#fetch = { version, startedAt: Date.now(), moment: nextMoment(), isOwn: false };
  }

  #endFetch() {
    this.#fetch = null;
    this.#stop("timeout");
  }

  /**
   * Whether an error is the route's current result, such as a deleted item's 404.
   * @param {Fetch} fetch
   * @param {any} error
   */
  #isResult(fetch, error) {
    // One page's error says nothing about the other pages, which stay old.
    if (fetch.version === UNKNOWN || this.#pageCount > 1) return false;

    const status = httpStatusOf(error);
    return status !== null && status < 500 && !TRANSIENT_STATUSES.includes(status);
  }

  /** @param {Fetch} fetch */
  #handleResult({ version, startedAt, moment, isOwn }) {
    if (version === UNKNOWN) return;

    this.#fetchedVersion = version;
    this.#fetchedMoment = moment;
    this.failure = null;
    this.#failures = 0;
    this.#watchDelay(false);
    this.#stop("pause");

    const listPauseMs = Math.min((Date.now() - startedAt) * LIST_PAUSE_FACTOR, LIST_PAUSE_MAX_MS);
    if (isOwn) this.#pause(this.#pageCount > 0 ? listPauseMs : 0);
  }

  /**
   * @param {Fetch} fetch
   * @param {unknown} error
   */
  #handleFailure({ version }, error) {
    // A route can deny a further page, as behind a paywall, and still allow the loaded ones.
    if (version === UNKNOWN) return;

    this.failure = { error, version };
    this.#isDenied = isDenial(httpStatusOf(error));
    this.#failures += 1;
    this.#pause(0);
  }

  #handleTimeout() {
    const fetch = /** @type {Fetch} */ (this.#fetch);
    if (this.#isCatchingUp && fetch.attempt !== "rejected") {
      this.#timeoutMs *= 2;
      this.#handleFailure(fetch, new Error("refetching the query timed out"));
    }

    this.#endFetch();
    this.#query.cancel({ revert: true });
  }

  /** @param {boolean} isWaiting */
  #watchDelay(isWaiting) {
    const isOnItsWay = this.#isCatchingUp && !this.#isPaused && !this.#fetch?.attempt;
    if (!isWaiting) this.#delay = "none";
    if (this.#delay === "late" && !isOnItsWay) this.#delay = "stuck";

    if (isWaiting && this.#delay === "none") this.#start("late", LATE_MS, () => (this.#delay = "late"));
    else this.#stop("late");
  }

  /**
   * Work that TanStack has paused doesn't hang: it continues when the page is online.
   * @param {boolean} isWanted
   */
  #watchHangs(isWanted) {
    const delaysChange = isWanted && this.version > 0 && this.#fetch !== null && !this.#isPaused;
    // A fetch from before the first change also predates the subscription.
    const isRefetch = this.#isCatchingUp && this.#fetch?.version !== 0;
    const timeoutMs = isRefetch ? this.#timeoutMs : OUTDATED_TIMEOUT_MS;
    if (delaysChange) this.#start("timeout", timeoutMs, () => this.#handleTimeout());
    else this.#stop("timeout");

    const isMutating = Array.from(this.#pins).some((mutation) => !mutation.state.isPaused);
    if (isWanted && isMutating) this.#start("pin", PIN_TIMEOUT_MS, () => this.#pins.clear());
    else this.#stop("pin");
  }

  /** @param {number} minMs */
  #pause(minMs) {
    const backoffMs = Math.min(PAUSE_MS * 2 ** Math.max(this.#failures - 1, 0), PAUSE_MAX_MS);
    this.#stop("pause");
    // The jitter keeps the pages of a failed application from retrying in step.
    this.#start("pause", Math.max(minMs, backoffMs * (0.5 + Math.random() / 2)));
  }

  /**
   * Starts a timer, unless it's running.
   * @param {TimerName} name
   * @param {number} ms
   * @param {() => void} [fn]
   */
  #start(name, ms, fn) {
    if (this.#timers.has(name)) return;

    const timer = setTimeout(() => {
      this.#timers.delete(name);
      fn?.();
      this.wake();
    }, ms);
    this.#timers.set(name, timer);
  }

  /** @param {TimerName} name */
  #stop(name) {
    clearTimeout(this.#timers.get(name));
    this.#timers.delete(name);
  }
}

/** Recognizes TanStack's `CancelledError`. @param {unknown} error */
function isCancellation(error) {
  return "revert" in Object(error) && "silent" in Object(error);
}
