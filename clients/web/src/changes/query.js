// Keeps one TanStack query current, whatever else fetches, cancels or overwrites it.
//
// Invariants: a query is current only after a fetch of all its pages that began after its last change has
// finished, and only until anything else replaces that result. Only the cache's events prove that, because a
// canceled fetch's promise resolves too, and a timestamp may come from any clock. A change never cancels a
// fetch, unless that hangs. A query that no handle follows has no timers.
import { httpStatusOf, isDenial } from "../shared/status.js";
import { ECHO_MS, WriteBackoff, listPauseMs, retryPauseMs } from "./backoff.js";
import { FetchCalls } from "./calls.js";
import { LATE_MS, Lag } from "./lag.js";
import { runtime } from "./runtime.js";
import { isCancellation, isRejection } from "./tanstack.js";
import { Timers, nextMoment } from "./timers.js";
import { Writes } from "./writes.js";

/** @import { Mutation } from "./mutations.js" */
/** @import { FetchOptions } from "./calls.js" */
/** @import { Action, Query } from "./tanstack.js" */
/** @import { WriteKind } from "./writes.js" */
/**
 * @typedef {object} Fetch
 * @property {number} version The query's version that its result will have.
 * @property {number} startedAt
 * @property {number} moment When it began, by `nextMoment`.
 * @property {boolean} isOwn Whether this file has started it.
 * @property {boolean} isForeign Whether its result may come from a server's stream or from storage.
 * @property {boolean} hasPromise Whether a promise reports its end.
 * @property {Fetch | null} replaced The fetch that hadn't reported its end when this one began.
 * @property {"rejected" | "failed"} [attempt] How its last attempt ended, while TanStack retries.
 */

/** The version of data that didn't come from a fetch of all pages, or whose age is unknown. */
const UNKNOWN = -1;
/** How long a fetch that can't bring the change may delay the one that can. */
export const OUTDATED_TIMEOUT_MS = 10_000;
/** When a refetch counts as hung. It doubles with each timeout, so that even a very long list finishes. */
const FETCH_TIMEOUT_MS = 40_000;
/** How long mutations may delay a refetch without any of them starting or settling. */
const PIN_TIMEOUT_MS = 30_000;
/** The actions that precede an attempt of a fetch. */
const ATTEMPT_ACTIONS = ["fetch", "failed", "continue"];

export class TrackedQuery {
  /** The number of changes so far. */
  version = 0;
  /** Why the query is still stale. @type {{ error: unknown, version: number } | null} */
  failure = null;
  /** Whether the cache has dropped the query. */
  isRemoved = false;

  #query;
  #calls;
  #writes;
  #timers;
  #lag;
  #backoff = new WriteBackoff();
  #fetchedVersion = UNKNOWN;
  /** When the fetch of that version began. */
  #fetchedMoment = 0;
  #changedMoment = 0;
  #isUsed = false;
  /** @type {Fetch | null} */
  #fetch = null;
  #failures = 0;
  #timeoutMs = FETCH_TIMEOUT_MS;
  /** Whether the query has data that a 401 or 403 has denied. */
  #hasDeniedData = false;
  /** The mutations whose optimistic updates a fetch would revert. @type {Set<Mutation>} */
  #pins = new Set();

  /**
   * @param {Query} query
   * @param {() => void} wake Schedules a call of `advance`.
   */
  constructor(query, wake) {
    this.#query = query;
    this.wake = wake;
    this.#timers = new Timers(wake);
    this.#lag = new Lag(this.#timers);
    this.#writes = new Writes(query, (kind) => this.#handleWrite(kind));
    this.#calls = new FetchCalls(query, {
      mustHold: (fetchOptions) => this.#mustHold(fetchOptions),
      handleCall: (promise, fetchOptions) => this.#handleCall(promise, fetchOptions),
    });
    if (query.state.fetchStatus !== "idle") this.#beginFetch(UNKNOWN).isForeign = true;
  }

  get isBehind() {
    const { dueVersion, delay } = this.#lag;
    const showsOldData = dueVersion !== null && !this.hasReached(dueVersion);
    return showsOldData || this.failure !== null || delay === "stuck";
  }

  /** @param {number} version */
  hasReached(version) {
    // TanStack retries even a 404 for several seconds, and each attempt sees the latest changes.
    return this.#fetchedVersion >= version || (this.#fetch?.attempt === "rejected" && !this.#isPaused);
  }

  /** @param {string} type A `refetchType` of `invalidateQueries`. */
  isOfType(type) {
    if (this.#query.isDisabled()) return false;
    // A hydrated query has no function until it's mounted.
    if (!this.#isMounted && !this.#query.options.queryFn) return false;
    return type === "all" || type === (this.#query.isActive() ? "active" : "inactive");
  }

  handleChange() {
    this.version += 1;
    this.#changedMoment = nextMoment();
    this.#backoff.reset();
    this.#timers.stop("echo");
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
  handleAction(action) {
    this.#writes.handleAction(action);
    if (action.type === "fetch") this.#beginFetch(action.meta?.fetchMore ? UNKNOWN : this.version);
    if (action.type === "success" && !action.manual) this.#handleSuccess(action.data);
    if (action.type === "error") this.#handleError(action.error);
    if (action.type === "setState") this.#handleSetState();

    const fetch = this.#fetch;
    if (!fetch) return;
    if (action.type === "failed") {
      fetch.attempt = this.#isResult(fetch, action.error) ? "rejected" : "failed";
      this.#timers.stop("retry");
    }
    if (ATTEMPT_ACTIONS.includes(action.type)) fetch.isForeign ||= this.#mayRestore;
  }

  /** @param {Mutation} mutation */
  pin(mutation) {
    this.#pins.add(mutation);
    this.#timers.stop("pin");
    this.wake();
  }

  /**
   * @param {Mutation} mutation The application has set the query's data while this one was pending.
   * @param {number} moment When it began.
   */
  handleSettled(mutation, moment) {
    if (this.#pins.delete(mutation)) this.#timers.stop("pin");

    // A rollback or the mutation's response can overwrite newer data, and a route can succeed without a write.
    this.#fetchedVersion = UNKNOWN;

    this.#backoff.reset();
    this.#timers.stop("echo");
    if (mutation.state.status === "success" && this.#changedMoment < moment) this.#timers.start("echo", ECHO_MS);
    this.wake();
  }

  /**
   * Does whatever is due.
   * @param {{ isFollowed: boolean, isUsed: boolean, clearsDeniedData: boolean }} demand
   */
  advance({ isFollowed, isUsed, clearsDeniedData }) {
    if (isUsed) this.#writes.undoOtherTab();
    else this.#writes.acceptOtherTab();

    if (this.#hasDeniedData && clearsDeniedData) this.#clearDeniedData();
    this.#hasDeniedData = false;
    if (this.#pins.size > 0 && this.#fetch?.isOwn) this.#yieldToMutation();

    // Even an outdated fetch clears TanStack's own mark, which has to last beyond the handle.
    const isStale = this.#isStale;
    if (isStale && this.version > 0 && this.#pins.size === 0) this.#query.invalidate();

    const { version } = this;
    const age = { version, fetchedVersion: this.#fetchedVersion, hasData: this.#hasData, isMounted: this.#isMounted };
    this.#lag.watchAge(age, { isFollowed, isUsed });
    this.#isUsed = isUsed || this.#lag.dueVersion !== null;

    // A page may unmount a query because of its failure. Forgetting that at once would skip the backoff.
    if (!isFollowed) this.#timers.stop("pause");
    if (!isStale || (!isUsed && !this.#timers.has("pause"))) this.failure = null;

    const isWanted = isStale && this.#isUsed;
    if (!isWanted) this.#timers.stop("echo");

    if (!isWanted || !this.#isOnItsWay) this.#calls.release();
    if (isWanted && !this.#fetch && !this.#mustWait) this.#refetch();
    this.#lag.watchDelay(isWanted && !this.hasReached(this.version), this.#isOnItsWay);
    this.#watchHangs(isWanted);
  }

  get #isStale() {
    return this.#fetchedVersion < this.version;
  }

  get #hasData() {
    return this.#query.state.data !== undefined;
  }

  get #isMounted() {
    return this.#query.getObserversCount() > 0;
  }

  get #isDenied() {
    return isDenial(httpStatusOf(this.failure?.error));
  }

  get #mustWait() {
    return this.#pins.size > 0 || this.#timers.has("pause") || this.#timers.has("echo");
  }

  /** Whether the query's `persister` would read its storage instead of the route. */
  get #mayRestore() {
    return Boolean(this.#query.options.persister) && !this.#hasData;
  }

  get #isPaused() {
    return this.#query.state.fetchStatus === "paused";
  }

  /** Whether the running fetch will bring newer data. */
  get #isCatchingUp() {
    return this.#fetch !== null && this.#fetch.version > this.#fetchedVersion;
  }

  get #isOnItsWay() {
    return this.#isCatchingUp && !this.#isPaused && !this.#fetch?.attempt;
  }

  /** The number of an infinite list's pages; otherwise 0. */
  get #pageCount() {
    return this.#query.state.data?.pageParams?.length ?? 0;
  }

  #refetch() {
    const query = this.#query;
    // After a silent cancellation, or with another tab's state, TanStack reports a fetch that doesn't exist.
    if (!this.#fetch && query.state.fetchStatus !== "idle") query.setState({ fetchStatus: "idle" });

    // A persister would restore the denied data, at the first attempt or at a retry.
    const { options } = query;
    const skipsStorage = this.#isDenied && this.#mayRestore;
    if (skipsStorage) query.options = { ...options, persister: undefined, retry: false };
    // The outcome arrives as an action.
    this.#calls.run(undefined, { cancelRefetch: true, meta: { isLiveRefetch: true } }).catch(() => {});
    if (skipsStorage) query.options = options;

    if (this.#fetch) this.#fetch.isOwn = true;
    else this.#pause(0);
  }

  /**
   * Whether the application's call has to wait for a refetch, which this starts if it's due. Otherwise, endless
   * scrolling or frequent invalidations would cancel every one.
   * @param {FetchOptions} fetchOptions
   */
  #mustHold({ cancelRefetch, meta }) {
    if (!this.#isUsed || !this.#isStale || !this.#hasData || this.#pins.size > 0) return false;
    if (!meta?.fetchMore) return Boolean(cancelRefetch) && this.#lag.delay !== "none" && this.#isOnItsWay;

    const wouldStart = cancelRefetch || !this.#fetch;
    if (wouldStart && !this.#isCatchingUp && !this.#mustWait) this.#refetch();
    return this.#isOnItsWay;
  }

  /**
   * @param {Promise<unknown>} promise
   * @param {FetchOptions} fetchOptions
   */
  #handleCall(promise, { initialPromise }) {
    // The call may have joined a running fetch.
    const fetch = this.#fetch;
    if (!fetch || fetch.hasPromise) return;

    fetch.hasPromise = true;
    if (initialPromise) {
      fetch.version = UNKNOWN;
      fetch.isForeign = true;
    }

    // A silent cancellation has no event, and another one looks like a state that a tab has sent.
    const handleEnd = () => {
      if (this.#fetch === fetch) this.#handleCancellation();
    };
    promise.then(handleEnd, handleEnd);
  }

  /** @param {unknown} data */
  #handleSuccess(data) {
    // Observers are notified first, so one of them may have started the next fetch already.
    const isIdle = this.#query.state.fetchStatus === "idle";
    const fetch = isIdle ? this.#fetch : this.#fetch?.replaced;
    if (isIdle) this.#endFetch();
    if (!fetch || fetch.isForeign) return this.#writes.handleWrite("foreign");

    this.#handleResult(fetch);
    this.#writes.handleResponse(data);
  }

  /** @param {unknown} error */
  #handleError(error) {
    const fetch = this.#fetch;
    if (!fetch || this.#query.state.fetchStatus !== "idle") return;
    if (isCancellation(error)) return this.#handleCancellation();

    this.#endFetch();
    if (this.#isResult(fetch, error)) this.#handleResult(fetch);
    else this.#handleFailure(fetch, error);
  }

  #handleCancellation() {
    this.#endFetch();
    this.#calls.cancel();
    this.#pause(0);
    this.wake();
  }

  #handleSetState() {
    const { fetchStatus, dataUpdateCount, errorUpdateCount } = this.#query.state;
    if (fetchStatus !== "idle") return;

    if (this.#fetch && !this.#fetch.hasPromise) this.#handleCancellation();
    const wasReset = dataUpdateCount + errorUpdateCount === 0;
    if (wasReset) this.#fetchedVersion = UNKNOWN;
  }

  /** @param {WriteKind} kind The state stays `live` during an edit's refetch, as for an optimistic update. */
  #handleWrite(kind) {
    this.#fetchedVersion = UNKNOWN;
    if (kind === "foreign") {
      this.#lag.handleForeignData();
      this.#hasDeniedData = this.#isDenied;
    }

    const waitMs = Math.max(this.#backoff.handleWrite(runtime.performance.now()), kind === "edit" ? ECHO_MS : 0);
    this.#timers.stop("echo");
    if (waitMs > 0 && this.#hasData) this.#timers.start("echo", waitMs);
  }

  #clearDeniedData() {
    const error = this.failure?.error;
    this.#fetchedVersion = UNKNOWN;
    this.#writes.ignore(() => this.#query.setState({ data: undefined, dataUpdatedAt: 0, status: "error", error }));
  }

  /** Cancels a refetch that began before an optimistic update, which its result would revert. */
  #yieldToMutation() {
    const { data, dataUpdatedAt } = this.#query.state;
    this.#handleCancellation();
    this.#writes.ignore(() => {
      this.#query.cancel({ revert: true });
      // Older versions of TanStack also revert the update.
      this.#query.setState({ data, dataUpdatedAt });
    });
  }

  /** @param {number} version */
  #beginFetch(version) {
    // Without data, a fetch clears the last result, such as a 404.
    if (this.#query.state.status === "pending") this.#fetchedVersion = UNKNOWN;

    const replaced = this.#fetch;
    if (replaced) replaced.replaced = null;
    this.#endFetch();

    this.#fetch = {
      version,
      startedAt: runtime.performance.now(),
      moment: nextMoment(),
      isOwn: false,
      isForeign: false,
      hasPromise: false,
      replaced,
    };
    return this.#fetch;
  }

  #endFetch() {
    this.#fetch = null;
    this.#timers.stop("timeout");
    this.#timers.stop("retry");
  }

  /**
   * Whether an error is the route's current result, such as a deleted item's 404.
   * @param {Fetch} fetch
   * @param {any} error
   */
  #isResult(fetch, error) {
    // One page's error says nothing about the other pages, which stay old.
    return fetch.version !== UNKNOWN && this.#pageCount <= 1 && isRejection(error);
  }

  /** @param {Fetch} fetch */
  #handleResult({ version, startedAt, moment, isOwn }) {
    if (version === UNKNOWN) return;

    this.#fetchedVersion = version;
    this.#fetchedMoment = moment;
    this.#backoff.handleFetch(runtime.performance.now());
    this.failure = null;
    this.#failures = 0;
    this.#lag.watchDelay(false, false);
    this.#timers.stop("pause");

    if (isOwn) this.#pause(this.#pageCount > 0 ? listPauseMs(runtime.performance.now() - startedAt) : 0);
  }

  /**
   * @param {Fetch} fetch
   * @param {unknown} error
   */
  #handleFailure({ version }, error) {
    // A route can deny a further page, as behind a paywall, and still allow the loaded ones.
    if (version === UNKNOWN) return;

    this.failure = { error, version };
    this.#hasDeniedData = this.#isDenied;
    this.#lag.dueVersion = null;
    this.#failures += 1;
    this.#pause(0);
  }

  #handleTimeout() {
    const fetch = /** @type {Fetch} */ (this.#fetch);
    if (this.#isCatchingUp && !this.#isPaused && fetch.attempt !== "rejected") {
      this.#timeoutMs *= 2;
      this.#handleFailure(fetch, new Error("refetching the query timed out"));
    }

    this.#endFetch();
    this.#query.cancel({ revert: true });
  }

  /**
   * Work that TanStack has paused doesn't hang: it continues when the page is online, if it's in the cache.
   * @param {boolean} isWanted
   */
  #watchHangs(isWanted) {
    const mayMissChange = this.version > 0 || this.#hasData;
    const mayHang = this.#isPaused ? this.isRemoved : mayMissChange;
    const delaysChange = isWanted && this.#fetch !== null && mayHang;
    // The application's fetch from before the first change may also predate the subscription.
    const isRefetch = this.#isCatchingUp && (this.#fetch?.version !== 0 || this.#fetch.isOwn);
    const timeoutMs = isRefetch && !this.#isPaused ? this.#timeoutMs : OUTDATED_TIMEOUT_MS;
    if (delaysChange) this.#timers.start("timeout", timeoutMs, () => this.#handleTimeout());
    else this.#timers.stop("timeout");

    // A 404 counts as current only while further attempts keep confirming it.
    const fetch = this.#fetch;
    const isRejected = fetch?.attempt === "rejected";
    if (isWanted && isRejected) this.#timers.start("retry", LATE_MS, () => (fetch.attempt = "failed"));
    else this.#timers.stop("retry");

    const isMutating = Array.from(this.#pins).some((mutation) => !mutation.state.isPaused);
    if (isWanted && isMutating) this.#timers.start("pin", PIN_TIMEOUT_MS, () => this.#pins.clear());
    else this.#timers.stop("pin");
  }

  /** @param {number} minMs */
  #pause(minMs) {
    this.#timers.stop("pause");
    this.#timers.start("pause", Math.max(minMs, retryPauseMs(this.#failures)));
  }
}
