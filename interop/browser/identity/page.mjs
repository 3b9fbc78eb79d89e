// page.mjs: the page under test. Signing in or out changes only what the browser's tabs share, so to the client it
// happens in another tab.
import { onUserChange, subscribe } from "/channels.js";
import { connect } from "/dunlin.js";

const GATE = `${location.hostname}:3250`;

const nothingSeen = () => ({ notes: [], changes: 0, stream: "opening", org: null, seat: null, queued: null, sessions: 1 });
let seen = nothingSeen();
/** A handler's login reads the token each time that it's sent. */
const loginBody = {
  get token() {
    return localStorage.token;
  },
};
let client;
let closeStream = () => {};

/**
 * @param {string} path
 * @param {object} [body]
 */
async function post(path, body = {}) {
  const response = await fetch(path, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) });
  if (!response.ok) throw response;
  return response.json();
}

globalThis.actions = {
  seen: () => ({ ...seen, state: client?.state }),
  signIn: async (name) => (localStorage.token = (await post("/sign-in", { name })).token),
  signOut: (recheck) => post("/sign-out", { recheck }),
  focus: () => dispatchEvent(new Event("focus")),
  renew: (kind) => (kind === "handler" ? client.request("App.login", loginBody) : client.renewLogin()),
  who: () => client.request("App.who").catch((error) => ({ uid: null, error: error.message })),

  async connect(kind) {
    const user = kind === "cookie" || kind === "handler" ? undefined : () => post("/credential");
    const reconnect = { minDelay: 100, maxDelay: 200 };
    client = connect(`ws://${GATE}/`, { user, reconnect, timeout: 40_000, store: sessionStorage });
    client.on("note", (note) => seen.notes.push(note));
    client.on("reconnect", () => (seen.sessions += 1));
    onUserChange(client, () => (seen.changes += 1));

    await client.ready();
    if (kind === "handler") await new Promise((resolve) => client.stay("App.login", loginBody, resolve));
  },

  credential: () => post("/credential"),

  /** Returns the code with which a gate responds to a credential. */
  async present(user) {
    const other = connect(`ws://${GATE}/`, { user, reconnect: false });
    const code = await other.ready().then(() => 200, (error) => error.details?.code ?? error.code);
    other.close();
    return code;
  },

  async reset() {
    client?.close();
    closeStream();
    // The closed client's requests settle first.
    await new Promise((resolve) => setTimeout(resolve));
    seen = nothingSeen();
  },

  queue(mark) {
    client.notify("App.who", mark);
    client.request("App.who", mark).then(({ uid }) => (seen.queued = uid), ({ details }) => (seen.queued = details?.reason));
  },

  logOut: () => client.request("App.logout"),
  work: () => client.request("Office.work").catch((error) => error.code),

  enter(key) {
    client.stay("Office.join", key, () => (seen.seat = "taken"), { ended: (reason) => (seen.seat = reason) });
  },

  readOrg() {
    subscribe(client, "org:acme/issues", { retryDenied: true }).watchStatus(({ state, reason, error }) => {
      seen.org = reason ?? error?.code ?? state;
    });
  },

  async readEvents(name, kind) {
    const query = new URLSearchParams({ channel: `inbox:${name}`, ...(kind === "cookie" ? {} : await post("/credential")) });
    const events = new EventSource(`http://${GATE}/events?${query}`, { withCredentials: true });
    closeStream = () => events.close();
    events.addEventListener("note", ({ data }) => seen.notes.push(data));
    events.addEventListener("$open", () => (seen.stream = "open"));
    events.onerror = () => (seen.stream = events.readyState === EventSource.CLOSED ? "denied" : "opening");
  },

  async readPusher(name) {
    await new Promise((onload) => document.head.append(Object.assign(document.createElement("script"), { src: "/pusher.min.js", onload })));
    const options = { wsHost: location.hostname, wsPort: 3250, wssPort: 3250, forceTLS: false, enabledTransports: ["ws"], cluster: "" };
    const pusher = new globalThis.Pusher("key", options);
    closeStream = () => pusher.disconnect();
    pusher.signin();
    await new Promise((resolve) => pusher.bind("pusher:signin_success", resolve));

    pusher.subscribe(`private-${name}`)
      .bind("note", (note) => seen.notes.push(note))
      .bind("pusher:subscription_succeeded", () => (seen.stream = "open"))
      .bind("pusher:subscription_error", () => (seen.stream = "denied"));
  },
};
