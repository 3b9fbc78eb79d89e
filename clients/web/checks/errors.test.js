// errors.test.js: the status in the errors that real HTTP, RPC and GraphQL clients throw.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, test } from "node:test";
import { ApolloClient, HttpLink, InMemoryCache, gql } from "@apollo/client";
import { createORPCClient } from "@orpc/client";
import { RPCLink } from "@orpc/client/fetch";
import { ORPCError, os } from "@orpc/server";
import { RPCHandler } from "@orpc/server/node";
import { createTRPCClient, httpBatchLink, httpLink } from "@trpc/client";
import { TRPCError, initTRPC } from "@trpc/server";
import { createHTTPHandler } from "@trpc/server/adapters/standalone";
import axios from "axios";
import { request as requestGraphql } from "graphql-request";
import { hc, parseResponse } from "hono/client";
import ky from "ky";
import { ofetch } from "ofetch";
import { httpStatusOf } from "../src/shared/status.js";

const CODES = { 401: "UNAUTHORIZED", 403: "FORBIDDEN", 404: "NOT_FOUND", 500: "INTERNAL_SERVER_ERROR" };
const QUERY = "{ issue }";

const trpc = initTRPC.create();
const handleTrpc = createHTTPHandler({
  basePath: "/trpc/",
  router: trpc.router({
    succeed: trpc.procedure.query(() => 1),
    fail: trpc.procedure.input(Number).query(({ input }) => Promise.reject(new TRPCError({ code: CODES[input] }))),
  }),
});
const orpc = new RPCHandler({ fail: os.handler(({ input }) => Promise.reject(new ORPCError(CODES[input]))) });

/** `/plain/N` responds with that status, as a proxy would, and `/graphql/N` reports it in a successful response. */
const server = createServer((request, response) => {
  const [, kind, status] = request.url.split(/[/?]/);
  if (kind === "trpc") return handleTrpc(request, response);
  if (kind === "orpc") return orpc.handle(request, response, { prefix: "/orpc" });

  const errors = [{ message: "failed", extensions: { code: status === "401" ? "UNAUTHENTICATED" : CODES[status] } }];
  response.writeHead(kind === "plain" ? Number(status) : 200, { "content-type": "application/json" });
  response.end(JSON.stringify(kind === "plain" ? { message: "failed" } : { data: null, errors }));
});
await once(server.listen(0, "127.0.0.1"), "listening");
const base = `http://127.0.0.1:${server.address().port}`;
after(() => server.close().closeAllConnections());

const trpcClient = (link, path) => createTRPCClient({ links: [link({ url: base + path })] });

function queryApollo(uri) {
  return new ApolloClient({ link: new HttpLink({ uri }), cache: new InMemoryCache() }).query({ query: gql(QUERY) });
}

for (const [name, call] of Object.entries({
  fetch: async (status) => Promise.reject(await fetch(`${base}/plain/${status}`)),
  axios: (status) => axios.get(`${base}/plain/${status}`, { proxy: false }),
  ky: (status) => ky(`${base}/plain/${status}`, { retry: 0 }),
  ofetch: (status) => ofetch(`${base}/plain/${status}`, { retry: 0 }),
  Hono: (status) => parseResponse(hc(base).plain[status].$get()),
  tRPC: (status) => trpcClient(httpLink, "/trpc").fail.query(status),
  "a tRPC batch": (status, client = trpcClient(httpBatchLink, "/trpc")) => Promise.all([client.succeed.query(), client.fail.query(status)]),
  "tRPC behind a proxy": (status) => trpcClient(httpLink, `/plain/${status}`).fail.query(),
  oRPC: (status) => createORPCClient(new RPCLink({ url: `${base}/orpc` })).fail(status),
  Apollo: (status) => queryApollo(`${base}/plain/${status}`),
  "graphql-request": (status) => requestGraphql(`${base}/plain/${status}`, QUERY),
})) {
  test(`an error of ${name} has its status, also as a cause`, async () => {
    for (const status of [401, 403, 404, 500]) {
      const error = await call(status).catch((thrown) => thrown);
      assert.deepEqual([httpStatusOf(error), httpStatusOf(new Error("wrapped", { cause: error }))], [status, status]);
    }
  });
}

for (const [name, call] of Object.entries({ Apollo: queryApollo, "graphql-request": (url) => requestGraphql(url, QUERY) })) {
  test(`a GraphQL error of ${name} has the status of its code`, async () => {
    const statuses = [401, 403, 404, 500].map((status) => call(`${base}/graphql/${status}`).catch((error) => httpStatusOf(error)));
    assert.deepEqual(await Promise.all(statuses), [401, 403, 404, null]);
  });
}

test("among several GraphQL errors, a denial counts, and another status only if all have it", () => {
  const statusOf = (...codes) => httpStatusOf({ errors: codes.map((code) => ({ extensions: { code } })) });
  assert.deepEqual([statusOf("NOT_FOUND", "FORBIDDEN"), statusOf("NOT_FOUND", "NOT_FOUND"), statusOf("NOT_FOUND", "OTHER")], [403, 404, null]);
});

test("other errors have no status", () => {
  const cyclic = new Error("cyclic");
  cyclic.cause = cyclic;

  for (const error of [undefined, "text", cyclic, new AggregateError([]), { errors: [null] }, { status: 200 }, { code: 404 }]) {
    assert.equal(httpStatusOf(error), null);
  }
});
