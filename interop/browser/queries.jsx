// queries.jsx: the page of queries.mjs. It shows one route with the recipe that the URL's fragment names.
import { connect } from "@dunlin/client";
import { onUserChange, refetchQueries } from "@dunlin/client/changes";
import { useChanges } from "@dunlin/client/react";
import { trackSWR } from "@dunlin/client/react";
import { useRows } from "@dunlin/client/react-rows";
import { QueryClient, QueryClientProvider, useQuery } from "@tanstack/react-query";
import { StrictMode, useState } from "react";
import { createRoot } from "react-dom/client";
import useSWR, { SWRConfig, mutate } from "swr";

/** @typedef {{ items: { id: number }[], total: number }} Page */

/**
 * @param {string} url
 * @returns {Promise<Page>}
 */
async function fetchJson(url) {
  // With its cache, Chromium would delay a request until an earlier one for the same URL has completed.
  const response = await fetch(url, { cache: "no-store" });
  if (!response.ok) throw response;
  return response.json();
}

const client = connect(`ws://${location.hostname}:3250/`, {
  user: () => fetchJson("/api/token"),
  reconnect: { maxDelay: 500 },
});
// Neither library refetches on focus or age, which would hide a missed signal.
const queryClient = new QueryClient({ defaultOptions: { queries: { staleTime: Infinity, retryDelay: 100 } } });
const SWR_OPTIONS = {
  revalidateOnFocus: false,
  dedupingInterval: 600_000,
  errorRetryInterval: 100,
  keepPreviousData: location.search === "?keepPreviousData",
};

onUserChange(client, () => queryClient.resetQueries());
onUserChange(client, () => mutate(() => true, undefined));

/** @type {Record<string, (url: string) => { data: unknown, state: string, error: any }>} */
const RECIPES = {
  tanstack(url) {
    const { data } = useQuery({ queryKey: ["issues", url], queryFn: () => fetchJson(url) });
    const live = useChanges(client, "org:acme/issues", refetchQueries(queryClient, { queryKey: ["issues"] }));
    return { data, ...live };
  },

  swr(url) {
    const list = useSWR(url, fetchJson, { use: [trackSWR] });
    const live = useChanges(client, "org:acme/issues", ({ mustClear }) => {
      const isIssues = (/** @type {unknown} */ key) => String(key).startsWith("/api/issues");
      return mustClear ? mutate(isIssues, null) : mutate(isIssues);
    }, { swr: list });
    return { data: list.data, ...live };
  },

  rows(url) {
    const { rows, response, state, error } = useRows(client, "org:acme/issues", {
      key: url,
      load: () => fetchJson(url),
      select: (page) => page.items,
    });
    return { data: response && { ...response, items: rows }, state, error };
  },
};
const useRecipe = RECIPES[location.hash.slice(1)];

/** @param {{ query: string }} props */
function List({ query }) {
  const { data = null, state, error } = useRecipe(`/api/issues?${query}`);
  return <output>{JSON.stringify({ data, state, code: error?.code ?? null })}</output>;
}

function App() {
  const [query, setQuery] = useState("status=todo&page=0");
  return (
    <>
      <input value={query} onChange={(event) => setQuery(event.target.value)} />
      {query && <List query={query} />}
    </>
  );
}

Object.assign(globalThis, { client });
createRoot(/** @type {HTMLElement} */ (document.querySelector("main"))).render(
  <StrictMode>
    <QueryClientProvider client={queryClient}>
      <SWRConfig value={SWR_OPTIONS}><App /></SWRConfig>
    </QueryClientProvider>
  </StrictMode>,
);
