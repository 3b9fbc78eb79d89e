// Notices when anything other than a query's own request replaces its data.
//
// It compares identities. TanStack keeps those of equal data, and a timestamp may come from any clock.

/** @import { Action, Query, State } from "./tanstack.js" */
/** @typedef {"edit" | "foreign"} WriteKind An edit is the application's own. Foreign data can have any age. */

export class Writes {
  /** The data whose origin has been accounted for. @type {unknown} */
  #data;
  #query;
  #report;
  /** The query's state at its last event. */
  #state;
  /** The state that another tab's refetch has just replaced. @type {State | null} */
  #displaced = null;
  #isIgnoring = false;

  /**
   * @param {Query} query
   * @param {(kind: WriteKind) => void} report
   */
  constructor(query, report) {
    this.#query = query;
    this.#report = report;
    this.#state = query.state;
    this.#data = query.state.data;
  }

  /** @param {Action} action */
  handleAction(action) {
    const before = this.#state;
    this.#state = this.#query.state;
    if (this.#isIgnoring) return;
    if (this.#isOtherTabsRefetch(action)) {
      this.#displaced ??= before;
      return;
    }

    this.acceptOtherTab();
    const kind = this.#kindOf(action);
    // Even the same data can replace an error, such as a deleted item's 404.
    const hasLostError = before.status === "error" && this.#state.status === "success";
    if (kind && (this.#state.data !== this.#data || hasLostError)) this.handleWrite(kind);
  }

  /** @param {unknown} data The result of the query's own request. */
  handleResponse(data) {
    this.#data = data;
    // Observers are notified first, and may have edited it already.
    if (this.#query.state.data !== data) this.handleWrite("edit");
  }

  /** @param {WriteKind} kind */
  handleWrite(kind) {
    this.#data = this.#query.state.data;
    this.#displaced = null;
    this.#report(kind);
  }

  /** For a query that refetches by itself. If tabs checked each other's results, they would take turns forever. */
  undoOtherTab() {
    const state = this.#displaced;
    this.#displaced = null;
    if (state) this.ignore(() => this.#query.setState(state));
  }

  acceptOtherTab() {
    if (this.#displaced) this.handleWrite("foreign");
  }

  /** @param {() => void} write It isn't reported. */
  ignore(write) {
    this.#isIgnoring = true;
    try {
      write();
    } finally {
      this.#isIgnoring = false;
      this.#data = this.#query.state.data;
    }
  }

  /** `broadcastQueryClient` sends the whole state, while `hydrate` omits `fetchStatus`. @param {Action} action */
  #isOtherTabsRefetch({ state }) {
    if (!state?.fetchMeta?.isLiveRefetch || !state.fetchStatus) return false;
    return this.#data !== undefined && state.data !== this.#data;
  }

  /**
   * @param {Action} action
   * @returns {WriteKind | null}
   */
  #kindOf({ type, manual, dataUpdatedAt }) {
    // `hydrate`, `initialData`, other tabs and resets.
    if (type === "setState") return "foreign";
    // Older versions of TanStack revert edits when a fetch is canceled.
    if (type === "error") return "edit";
    if (!manual) return null;

    // With a timestamp, `setQueryData` restores data, as a persister does.
    return dataUpdatedAt === undefined && this.#data !== undefined ? "edit" : "foreign";
  }
}
