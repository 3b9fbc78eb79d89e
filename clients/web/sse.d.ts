// sse.d.ts: types of sse.js, for libraries that read Server-Sent Events with `fetch` and do not reconnect.

export interface SseInit extends RequestInit {
  /** Time without an answer of a server after which the stream fails. Default 60,000. */
  giveUpMs?: number;
}

/**
 * As the global `fetch`, but a stream of a gate continues by `Last-Event-ID` when its connection ends, until `$end`.
 * Its body has whole events without `$open`. It fails after `$reset`, a lasting refusal, or `giveUpMs`. Other responses are returned as they are.
 */
export function fetch(input: RequestInfo | URL, init?: SseInit): Promise<Response>;
