// The defaults of `connect`, and its URL.
import { BODY_LENGTH_MAX } from "./protocol.js";
import { runtime } from "./runtime.js";

export const DEFAULTS = {
  // Longer than the gate's own timeout of 10 s, so that the gate's error arrives.
  timeout: 15_000,
  connectTimeout: 10_000,
  // A gate stops reading from a client with this many pending requests.
  maxInFlight: 128,
  maxBuffered: 1 << 20,
  // The gate names its limit in the handshake.
  sendLimit: null,
  receiveLimit: BODY_LENGTH_MAX,
  reconnect: true,
  resume: true,
  gather: true,
  store: null,
  stickyParam: null,
  now: () => runtime.performance.now(),
};
export const RECONNECT = { minDelay: 500, maxDelay: 30_000, attempts: Infinity, minUptime: 5_000 };

export function socketUrl(url) {
  if (!runtime.location && !/:/.test(url)) throw new TypeError(`the URL "${url}" needs a page: connect in the browser, or pass an absolute \`url\``);
  const address = new runtime.URL(url, runtime.location?.href);
  address.protocol = address.protocol.replace(/^http/, "ws");
  address.hash = "";
  return address.href;
}

export function withDefaults(defaults, options) {
  const entries = Object.entries(options).filter(([, value]) => value !== undefined);
  return { ...defaults, ...Object.fromEntries(entries) };
}
