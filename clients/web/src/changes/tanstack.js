// Describes TanStack's queries, and classifies the errors that their fetches end with.
import { httpStatusOf } from "../shared/status.js";

/** @import { FetchOptions } from "./calls.js" */
/** @typedef {{ fetchMore?: { direction: string }, isLiveRefetch?: boolean }} FetchMeta */
/**
 * @typedef {object} State
 * @property {any} data
 * @property {string} status
 * @property {string} fetchStatus
 * @property {FetchMeta | null} fetchMeta
 * @property {number} dataUpdatedAt
 * @property {number} dataUpdateCount
 * @property {number} errorUpdateCount
 */
/**
 * @typedef {object} Action
 * @property {string} type
 * @property {boolean} [manual]
 * @property {unknown} [data]
 * @property {number} [dataUpdatedAt]
 * @property {any} [error]
 * @property {FetchMeta} [meta]
 * @property {Partial<State>} [state]
 */
/**
 * The part of TanStack's `Query` that changes.js uses.
 * @typedef {object} Query
 * @property {State} state
 * @property {{ queryFn?: unknown, persister?: unknown, retry?: unknown }} options
 * @property {(options?: object, fetchOptions?: FetchOptions) => Promise<unknown>} fetch
 * @property {() => number} getObserversCount
 * @property {(options: object) => unknown} cancel
 * @property {(state: object) => void} setState
 * @property {() => void} invalidate
 * @property {() => boolean} isActive
 * @property {() => boolean} isDisabled
 */

/** The 4xx statuses that can end without a change of the data. */
const TRANSIENT_STATUSES = [401, 403, 408, 425, 429];

/** Recognizes TanStack's `CancelledError`. @param {unknown} error */
export function isCancellation(error) {
  return "revert" in Object(error) && "silent" in Object(error);
}

/** Whether a route would return this error until its data changes, as with a 404. @param {unknown} error */
export function isRejection(error) {
  const status = httpStatusOf(error);
  return status !== null && status < 500 && !TRANSIENT_STATUSES.includes(status);
}
