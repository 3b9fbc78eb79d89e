// sse.test.js: the `fetch` that continues a stream of events, with a mock of the global one.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fetch } from "../sse.js";

const URL = "https://shop.example/events?channel=answer:1&since=start";
const EVENTS = ["id: 1-1\ndata: één\n\n", "id: 2-2\ndata: two\ndata: id: 9\n\n", "id: 3-3.end\nevent: $end\ndata: [DONE]\n\n"];

const stream = (body) => new Response(body, { headers: { "content-type": "text/event-stream" } });

/** Lets the global `fetch` give these responses in turn, and then the events after the ID of the request. */
function serve(t, ...answers) {
  const requests = [];
  t.mock.method(globalThis, "fetch", async (request) => {
    requests.push(request);
    const answer = answers.shift() ?? stream(EVENTS.slice(parseInt(request.headers.get("last-event-id") ?? "0")).join(""));
    if (answer instanceof Error) throw answer;
    return answer;
  });
  return requests;
}

test("a stream that is cut at any byte has each event once", async (t) => {
  const whole = Buffer.from(EVENTS.join(""));
  for (let len = 0; len <= whole.length; len++) {
    serve(t, stream(Buffer.concat([Buffer.from("retry: 0\n\n"), whole.subarray(0, len)])));
    assert.equal(await (await fetch(URL)).text(), EVENTS.join(""), `cut at ${len}`);
  }
});

test("it continues after failures that pass, with the headers of its request and without $open", async (t) => {
  const begin = stream(`retry: 0\n\nid: 0-1\nevent: $open\ndata: {}\n\n${EVENTS[0]}`);
  const requests = serve(t, begin, new TypeError("fetch failed"), new Response("", { status: 502 }), stream("retry: 0\n\n: 503\n"));
  assert.equal(await (await fetch(URL, { headers: { authorization: "Bearer ann" } })).text(), EVENTS.join(""));
  assert.deepEqual([...requests[4].headers], [["authorization", "Bearer ann"], ["last-event-id", "1-1"]]);
});

test("a stream that cannot be completed fails with the cause", async (t) => {
  for (const [answer, cause, giveUpMs] of [
    [stream('id: 5-5\nevent: $reset\ndata: {"channel":"answer:1"}\n\n'), /no longer has/],
    [stream('id: 2-2\nevent: $too_large\ndata: {"event":"message","length":70000}\n\n'), /size limit/],
    [new Response("the token has expired", { status: 401 }), /401 the token has expired/],
    [stream(""), /no server has responded/, -1],
  ]) {
    serve(t, stream(`retry: 0\n\n${EVENTS[0]}`), answer);
    await assert.rejects((await fetch(URL, { giveUpMs })).text(), cause);
  }
});

const TOO_LARGE = 'id: 2-2\nevent: $too_large\ndata: {"event":"onOrder","length":70000}\n\n';
const FEED = [EVENTS[0], TOO_LARGE, "id: 3-3\ndata: three\n\n", "id: 4-4.end\nevent: $end\ndata: {}\n\n"];

test("with yieldTooLarge, the reader receives $too_large and the later items", async (t) => {
  serve(t, stream(FEED.join("")));
  assert.equal(await (await fetch(URL, { yieldTooLarge: true })).text(), FEED.join(""));

  serve(t, stream(FEED.join("")));
  await assert.rejects((await fetch(URL, { yieldTooLarge: false })).text(), /size limit/);
});

test("with yieldTooLarge, a reconnect continues after $too_large, and $reset still fails", async (t) => {
  const requests = serve(t, stream(`retry: 0\n\n${FEED[0]}${TOO_LARGE}`), stream(FEED.slice(2).join("")));
  assert.equal(await (await fetch(URL, { yieldTooLarge: true })).text(), FEED.join(""));
  assert.equal(requests[1].headers.get("last-event-id"), "2-2");

  serve(t, stream("id: 5-5\nevent: $reset\ndata: {}\n\n"));
  await assert.rejects((await fetch(URL, { yieldTooLarge: true })).text(), /no longer has/);
});

const APP = "https://app.example/chat";
const expired = () => new Response("the token has expired", { status: 401 });
/** The first event, after a redirect from the app to the gate. */
const redirected = () => Object.defineProperties(stream(`retry: 0\n\n${EVENTS[0]}`), { url: { value: URL }, redirected: { value: true } });

test("after a 401 it continues through the app, which alone receives the request's headers", async (t) => {
  for (const [init, route] of [[{}, APP], [{ method: "POST", body: "{}", resumeUrl: "/chat/1/stream" }, `${APP}/1/stream`]]) {
    const requests = serve(t, redirected(), expired(), new Response("", { status: 502 }), stream(EVENTS[1]));
    assert.equal(await (await fetch(APP, { ...init, headers: { authorization: "ann" } })).text(), EVENTS.join(""));

    const sent = requests.slice(1).map(({ method, url, headers }) => [method, url, headers.get("authorization"), headers.get("last-event-id")]);
    assert.deepEqual(sent, [["GET", URL, null, "1-1"], ["GET", route, "ann", "1-1"], ["GET", route, "ann", "1-1"], ["GET", route, "ann", "2-2"]]);
  }
});

test("it never repeats a POST, and fails if the app doesn't continue the stream", async (t) => {
  for (const [method, fromApp, cause] of [["POST", [], /401/], ["GET", [expired()], /401/], ["GET", [new Response(null, { status: 204 })], /204/]]) {
    const requests = serve(t, redirected(), expired(), ...fromApp);
    await assert.rejects((await fetch(APP, { method })).text(), cause);
    assert.equal(requests.length, 2 + fromApp.length);
  }
});

test("other responses are returned as they are", async (t) => {
  const refusal = new Response("{}", { status: 403 });
  serve(t, refusal);
  assert.equal(await fetch(URL), refusal);
});

test("an abort or a cancel ends the connection, and no other one follows", async (t) => {
  for (const end of [(abort) => abort.abort(), (_, reader) => reader.cancel()]) {
    let cancel;
    const cancelled = new Promise((resolve) => (cancel = resolve));
    const requests = serve(t, stream(new ReadableStream({ start: (body) => body.enqueue(Buffer.from(EVENTS[0])), cancel })));
    const abort = new AbortController();
    const reader = (await fetch(URL, { signal: abort.signal })).body.getReader();
    await reader.read();
    end(abort, reader);
    await cancelled;
    const last = await reader.read().catch((error) => error);
    assert(last.done === true || last.name === "AbortError");
    assert.equal(requests.length, 1);
  }
});
