// How long to wait before another attempt.

/** The wait after a token was rejected as older than a recheck. Tokens count whole seconds. */
export const STALE_TOKEN_MS = 1_000;

/** The retry delay that came with a rejected login, in milliseconds, capped at ten minutes. */
export function askedDelay({ code, details }) {
  const seconds = code === "refused" ? details?.user?.retry_after_s : 0;
  if (seconds > 0) return Math.min(seconds, 600) * 1000;
  return details?.user?.reason === "stale_token" ? STALE_TOKEN_MS : 0;
}

/** The longest reconnect delay that a stopping server can request. */
const AWAY_MAX_MS = 60_000;

/** Delay before the reconnect that a server asked for: random, up to `withinMs` or a minute. */
export function awayDelay(withinMs, random = Math.random) {
  return Math.min(withinMs, AWAY_MAX_MS) * random();
}

/** Delay before the next attempt: random, up to a bound that doubles with each failure. */
export function backoffDelay(failures, { minDelay, maxDelay }, random = Math.random, pace = Infinity) {
  return random() * Math.min(pace, maxDelay, minDelay * 2 ** failures);
}
