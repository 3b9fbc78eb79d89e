// queries-adapters.test.js: the guide's recipes with the real React Query and Vue Query.
import assert from "node:assert/strict";
import { afterEach, test } from "node:test";
import { refetchQueries, watchChanges } from "@dunlin/client/changes";
import { useChanges } from "@dunlin/client/react";
import { parseHTML } from "linkedom";
import { createElement as h } from "react";
import { example } from "./queries/guide.js";
import { World, sleep } from "./queries/world.js";

const { window, document } = parseHTML("<html><body></body></html>");
const { Element, SVGElement } = window;
Object.assign(globalThis, { window, document, Element, SVGElement, location: new URL("app://test/") });
// The libraries read these when they are loaded.
globalThis.navigator ??= window.navigator;
const { flushSync } = await import("react-dom");
const { createRoot } = await import("react-dom/client");
const ReactQuery = await import("@tanstack/react-query");
const Vue = await import("vue");
const VueQuery = await import("@tanstack/vue-query");

const URLS = ["/api/issues?page=0", "/api/issues?page=1"];
// Refetches because of age would hide a missed change.
const CONFIG = { defaultOptions: { queries: { staleTime: Infinity, gcTime: Infinity } } };

let world, page;

afterEach(() => {
  page.close();
  world.close();
});

/** Each function mounts the guide's list. `navigate` passes a server's state with the new URL. */
const ADAPTERS = {
  "React Query"() {
    const { HydrationBoundary, QueryClient, QueryClientProvider, useQuery } = ReactQuery;
    const useList = example("useChanges(client", "{ data, live }");
    const queryClient = new QueryClient(CONFIG);
    const root = createRoot(document.createElement("div"));
    let shown;

    function List({ url }) {
      shown = useList({ useQuery, useChanges, refetchQueries, queryClient, url, client: world.client, fetchJson: world.fetchJson });
      return null;
    }
    function navigate(url, state) {
      const list = h(HydrationBoundary, { state }, h(List, { url }));
      flushSync(() => root.render(h(QueryClientProvider, { client: queryClient }, list)));
    }
    navigate(URLS[0]);
    return { navigate, read: () => shown, close: () => root.unmount() };
  },

  "Vue Query"() {
    const useList = example("watchPostEffect(", "{ data, live }");
    const queryClient = new VueQuery.QueryClient(CONFIG);
    const url = Vue.ref(URLS[0]);
    const scope = { ...Vue, ...VueQuery, refetchQueries, watchChanges, url, client: world.client, fetchJson: world.fetchJson };
    let shown;

    const app = Vue.createApp({
      setup() {
        shown = Vue.reactive(useList(scope));
        return () => null;
      },
    });
    app.use(VueQuery.VueQueryPlugin, { queryClient }).mount(document.createElement("div"));

    function navigate(next, state) {
      VueQuery.hydrate(queryClient, state);
      url.value = next;
    }
    return { navigate, read: () => shown, close: () => app.unmount() };
  },
};

/** Reads the route now. Returns a function that finishes the rendering, and returns the server's state. */
function startRendering(url, { isStreamed }) {
  const server = new ReactQuery.QueryClient(CONFIG);
  const data = structuredClone(world.read(url));
  return () => {
    if (isStreamed) server.prefetchQuery({ queryKey: ["issues", url], queryFn: () => sleep(300).then(() => data) });
    else server.setQueryData(["issues", url], data);
    return ReactQuery.dehydrate(server, { shouldDehydrateQuery: () => true });
  };
}

function assertCurrent(url) {
  const { data, live } = page.read();
  assert.deepEqual([JSON.parse(JSON.stringify(data)), live.state], [world.read(url), "live"]);
}

for (const [name, mount] of Object.entries(ADAPTERS)) {
  for (const isStreamed of [false, true]) {
    test(`${name} ends up current after ${isStreamed ? "streamed" : "rendered"} navigations that span a change`, async () => {
      world = new World(1);
      page = mount();
      await world.wait(5000);

      // The same page, a new one, and a cached one.
      for (const url of [URLS[0], URLS[1], URLS[0]]) {
        const finish = startRendering(url, { isStreamed });
        world.write(0);
        world.write(2);
        await world.wait(2000);

        page.navigate(url, finish());
        await world.wait(2000);
        assertCurrent(url);
      }
    });
  }
}
