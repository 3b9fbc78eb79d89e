// sse.d.ts: types for sse.js, for libraries that read Server-Sent Events with `fetch` and don't reconnect.

export interface SseInit extends RequestInit {
  /** The stream fails if no server responds for this long. Default 60,000. */
  giveUpMs?: number;
  /**
   * Your app's GET route that redirects to the same stream with a new token, relative to the request's URL.
   * It is used once the stream's own URL returns 401. Default: the request's URL if that was a redirected GET.
   */
  resumeUrl?: string | URL;
  /**
   * Passes a `$too_large` event on to the reader and continues, instead of failing the body. Set it for a feed
   * whose reader handles that event. Default `false`, because a streamed response would silently lose a chunk.
   */
  yieldTooLarge?: boolean;
}

/**
 * Like the global `fetch`, but resumes a gate's stream with `Last-Event-ID` whenever the connection drops,
 * until `$end`. The body contains only complete events, and omits `$open`. It fails after `$reset`, a
 * permanent rejection or `giveUpMs`, and after `$too_large` unless you set `yieldTooLarge`. Other responses are
 * returned unchanged.
 */
export function fetch(input: RequestInfo | URL, init?: SseInit): Promise<Response>;
