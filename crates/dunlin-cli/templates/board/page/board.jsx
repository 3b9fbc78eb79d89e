// The {{name}} frontend. TanStack Query loads the app's routes, and `useChanges` tells it when to refetch.
import { connect } from "@dunlin/client";
import { onUserChange, refetchQueries } from "@dunlin/client/changes";
import { useChanges } from "@dunlin/client/react";
import { QueryClient, QueryClientProvider, useQuery } from "@tanstack/react-query";
import { StrictMode, useEffect, useState } from "react";
import { createRoot } from "react-dom/client";
import "./board.css";

/** @typedef {{ id: number, body: string, author_id: string }} Comment */
/** @typedef {{ id: number, title: string, status: string, author_id: string, comments: Comment[] }} Issue */
/** @typedef {(method: string, path: string, body?: object) => Promise<boolean>} Write */

const NODE_URL = `ws://${location.hostname}:3250/`;
const PAGE_SIZE = 20;
const STATUSES = { todo: "To do", doing: "In progress", done: "Done" };
const NAME = { pattern: "[a-z0-9\\-]{1,30}", title: "Up to 30 lowercase letters, digits and hyphens" };

// DEMO SIGN-IN: each tab picks a name. See server.js.
const user = sessionStorage.getItem("user") ?? "";

/**
 * Calls a route in server.js.
 * @param {string} method
 * @param {string} path
 * @param {{ body?: object, signal?: AbortSignal }} options
 */
async function api(method, path, { body, signal = AbortSignal.timeout(10_000) } = {}) {
  const headers = { "content-type": "application/json", "x-demo-user": user };
  const response = await fetch(`/api${path}`, { method, headers, body: JSON.stringify(body), signal });
  if (response.ok) return response.json();
  const { message } = await response.json().catch(() => ({}));
  // From the token route, the `status` 401 tells the client that the user has signed out.
  throw Object.assign(new Error(message ?? `the server responded with ${response.status}`), { status: response.status });
}

const client = user ? connect(NODE_URL, { user: () => api("GET", "/token") }) : null;
const queryClient = new QueryClient();
if (client) onUserChange(client, () => queryClient.resetQueries());

/** The user's organizations. When they change, the client must renew its login with a token that lists them. */
function useOrgs() {
  const { data, isPending, error } = useQuery({
    queryKey: ["memberships"],
    queryFn: ({ signal }) => api("GET", "/memberships", { signal }),
  });
  const { state } = useChanges(client, `user:${user}`, refetchQueries(queryClient, { queryKey: ["memberships"] }));

  /** @type {{ org_id: string }[]} */
  const memberships = data ?? [];
  const orgs = memberships.map((row) => row.org_id).sort();
  useEffect(() => {
    if (state === "live") client?.renewLogin().catch(console.error);
  }, [state, orgs.join()]);
  return { orgs, isPending, error };
}

function App() {
  const { orgs, isPending, error } = useOrgs();
  const [picked, pick] = useState("");
  const [failure, setFailure] = useState("");
  const org = orgs.includes(picked) ? picked : orgs[0];

  /** @type {Write} */
  const write = async (method, path, body) => {
    try {
      await api(method, path, { body });
    } catch (cause) {
      setFailure(/** @type {Error} */ (cause).message);
      return false;
    }

    setFailure("");
    // Users see their own writes even while the node is unreachable.
    queryClient.invalidateQueries();
    return true;
  };

  /** @param {string} id */
  const create = (id) => write("POST", "/orgs", { id }).then((isDone) => (isDone && pick(id), isDone));
  return (
    <>
      <header>
        <h1>Issue board</h1>
        <span>{user}</span>
        <button onClick={() => write("POST", "/logout").then((isDone) => isDone && signIn(""))}>Sign out</button>
      </header>
      <nav>
        {orgs.map((id) => <button key={id} aria-current={id === org} onClick={() => pick(id)}>{id}</button>)}
        <Field label="New organization" action="Create" onSubmit={create} {...NAME} />
      </nav>
      {failure && <p role="alert">{failure}</p>}
      {org && <Board key={org} org={org} write={write} />}
      {!org && <p className="hint">{isPending ? "Loading…" : (error?.message ?? "Create an organization, or ask for an invitation.")}</p>}
    </>
  );
}

/** @param {{ org: string, write: Write }} props */
function Board({ org, write }) {
  const [search, setSearch] = useState("");
  const [offset, setOffset] = useState(0);
  const path = `/orgs/${org}`;
  const params = `search=${encodeURIComponent(search)}&limit=${PAGE_SIZE}&offset=${offset}`;

  const { data, error } = useQuery({
    queryKey: ["issues", org, params],
    queryFn: ({ signal }) => api("GET", `/orgs/${org}/issues?${params}`, { signal }),
  });
  const live = useChanges(client, `org:${org}/issues`, refetchQueries(queryClient, { queryKey: ["issues", org] }));

  /** @param {string} text */
  function find(text) {
    setSearch(text);
    setOffset(0);
  }

  /** @type {Issue[]} */
  const issues = data?.items ?? [];
  return (
    <main>
      {error && <p role="alert">{error.message}</p>}
      {live.warning && <p role="alert">{live.warning}</p>}
      <div className="bar">
        <Field label="New issue" action="Add" maxLength={200} onSubmit={(title) => write("POST", `${path}/issues`, { title })} />
        <input type="search" aria-label="Search" placeholder="Search" value={search} onChange={(event) => find(event.target.value)} />
        <span role="status" data-state={live.state}>{live.error instanceof Error ? `not live: ${live.error.message}` : live.state}</span>
        {live.state === "denied" && <button onClick={() => client?.renewLogin().catch(console.error)}>Retry</button>}
      </div>
      <div className="columns">
        {Object.entries(STATUSES).map(([status, label]) => (
          <section key={status} aria-label={label}>
            <h2>{label}</h2>
            {issues.filter((issue) => issue.status === status).map((issue) => (
              <Card key={issue.id} issue={issue} path={`${path}/issues/${issue.id}`} write={write} />
            ))}
          </section>
        ))}
      </div>
      <footer>
        <Field label="User to invite" action="Invite" onSubmit={(name) => write("PUT", `${path}/members/${name}`)} {...NAME} />
        <Field label="User to remove" action="Remove" onSubmit={(name) => write("DELETE", `${path}/members/${name}`)} {...NAME} />
        <Pager offset={offset} total={data?.total} onChange={setOffset} />
      </footer>
    </main>
  );
}

/** @param {{ issue: Issue, path: string, write: Write }} props */
function Card({ issue, path, write }) {
  return (
    <article>
      <p>{issue.title}</p>
      <div className="bar">
        <small>#{issue.id} by {issue.author_id}</small>
        <select aria-label="Status" value={issue.status} onChange={(event) => write("PATCH", path, { status: event.target.value })}>
          {Object.entries(STATUSES).map(([status, label]) => <option key={status} value={status}>{label}</option>)}
        </select>
        <button onClick={() => write("DELETE", path)}>Delete</button>
      </div>
      {issue.comments.map(({ id, author_id, body }) => <small key={id}><b>{author_id}</b> {body}</small>)}
      <Field label="Comment" action="Post" maxLength={200} onSubmit={(body) => write("POST", `${path}/comments`, { body })} />
    </article>
  );
}

/** @param {{ offset: number, total?: number, onChange: (offset: number) => void }} props */
function Pager({ offset, total, onChange }) {
  return (
    <div className="bar pager">
      {total !== undefined && <small>{total} in total</small>}
      <button disabled={offset === 0} onClick={() => onChange(offset - PAGE_SIZE)}>Newer</button>
      <button disabled={offset + PAGE_SIZE >= (total ?? 0)} onClick={() => onChange(offset + PAGE_SIZE)}>Older</button>
    </div>
  );
}

/**
 * A form with one text field. If `onSubmit` fails, the text is restored.
 * @param {{ label: string, action: string, onSubmit: (text: string) => Promise<boolean>,
 *   pattern?: string, title?: string, maxLength?: number }} props
 */
function Field({ label, action, onSubmit, ...rules }) {
  const [text, setText] = useState("");
  /** @param {import("react").SyntheticEvent} event */
  async function submit(event) {
    event.preventDefault();
    setText("");
    if (!(await onSubmit(text))) setText((typed) => typed || text);
  }
  return (
    <form onSubmit={submit}>
      <input required aria-label={label} placeholder={label} value={text} onChange={(event) => setText(event.target.value)} {...rules} />
      <button>{action}</button>
    </form>
  );
}

/** @param {string} name */
async function signIn(name) {
  sessionStorage.setItem("user", name);
  location.reload();
  return true;
}

function SignIn() {
  return (
    <>
      <h1>Issue board</h1>
      <p className="hint">This demo has no passwords. Pick any name, and another one in a second window.</p>
      <Field label="Your name" action="Sign in" onSubmit={signIn} {...NAME} />
    </>
  );
}

createRoot(/** @type {HTMLElement} */ (document.getElementById("root"))).render(
  <StrictMode>
    <QueryClientProvider client={queryClient}>{user ? <App /> : <SignIn />}</QueryClientProvider>
  </StrictMode>,
);
