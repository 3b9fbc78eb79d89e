// http.mjs: the rows of HTTP services, files and Server-Sent Events.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { accepts, balancerCommand } from "../../interop/processes/balancer.mjs";
import { FLAT, against, roomsFile } from "./lab.mjs";
import { line, range } from "./rooms/samples.mjs";

/** @import { Lab, Row, Site } from "./lab.mjs" */

const BACKEND_PORT = 8000;
const NGINX_PORT = 8080;

/** Starts nginx with one location. In `directives`, 127.0.0.1 stands for the site's host. @param {Site} site @param {string} directives */
async function startNginx(site, directives) {
  mkdirSync(join(site.folder, "cluster"));
  site.write("cluster/nginx.conf", `upstream backend { server 127.0.0.1:${BACKEND_PORT}; keepalive 4; }
    server { listen 127.0.0.1:${NGINX_PORT}; location / { ${directives} } }`);
  await site.run("nginx", balancerCommand(site, "nginx", (text) => text), () => accepts(site.host, NGINX_PORT));
  return { pids: [site.pidOf("nginx")], url: `http://${site.host}:${NGINX_PORT}` };
}

/** Calls a backend through dunlin and through nginx. Its own CPU time doesn't count. @param {Lab} lab @param {unknown[]} up @param {unknown[]} down */
async function callBackend(lab, up, down) {
  const site = lab.site("service");
  const reply = Buffer.from(JSON.stringify({ body: down }));
  const backend = createServer((request, response) => {
    request.resume().on("end", () => response.setHeader("content-type", "application/json").end(reply));
  });
  await once(backend.listen(BACKEND_PORT, site.host), "listening");
  lab.defer(() => backend.close());

  await site.serve({
    "http_services.Shop.url": `http://${site.host}:${BACKEND_PORT}/shop`,
    "http_services.Shop.secret": `whsec_${randomBytes(32).toString("base64")}`,
  });
  const client = await site.connect();
  const buffers = "client_body_buffer_size 1m; proxy_buffering off; proxy_buffer_size 256k; proxy_buffers 4 256k;";
  const nginx = await startNginx(site, `proxy_pass http://backend; proxy_http_version 1.1; proxy_set_header connection ""; ${buffers}`);

  const post = async () => (await fetch(`${nginx.url}/shop/order`, { method: "POST", body: JSON.stringify(up) })).json();
  return {
    ours: lab.cpu(site, async () => assert.equal((await client.request("Shop.order", up)).length, down.length)),
    nginx: lab.cpu(nginx, async () => assert.equal((await post()).body.length, down.length)),
  };
}

/** Returns a function that publishes an item, and returns the bytes of its event. @param {Lab} lab @param {number} channels */
async function followChannels(lab, channels) {
  const site = await lab.site("sse").serve({ "sse.path": "/events", "channels.orders.allow": "anyone", "channels.orders.history": 100 });
  const names = range(channels, (index) => `orders:${index}`);
  for (const channel of names) await site.api("publish", { channel, event: "paid", body: 0 });

  const response = await fetch(`http://${site.address(0, "clients")}/events?${names.map((name) => `channel=${name}`).join("&")}`);
  assert(response.ok && response.body);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  lab.defer(() => reader.cancel());

  let count = 0;
  return async () => {
    await site.api("publish", { channel: names[count++ % channels], event: "paid", body: 7 });
    for (let text = ""; ; ) {
      text += (await reader.read()).value ?? assert.fail("the stream has ended");
      const event = text.split("\n\n").slice(0, -1).find((block) => block.includes("paid"));
      if (event) return event.length + 2;
    }
  };
}

/** @type {Row[]} */
export const HTTP = [
  {
    name: "service/up",
    sizes: [6, 600],
    counts: "lines",
    goals: [against("nginx")],
    prepare: (lab, size) => callBackend(lab, range(size, line), []),
  },
  {
    name: "service/down",
    sizes: [60, 6000],
    counts: "lines",
    goals: [against("nginx")],
    prepare: (lab, size) => callBackend(lab, [], range(size, line)),
  },
  {
    name: "file",
    sizes: [200, 20_000],
    counts: "kB",
    goals: [against("nginx")],
    async prepare(lab, size) {
      const site = lab.site("file");
      mkdirSync(join(site.folder, "public"));
      site.write("public/map.png", randomBytes(1000 * size));
      await site.serve({ "scripts.main": roomsFile("desk.ts"), "scripts.public": "public" });
      const nginx = await startNginx(site, `root ${site.folder}/public; sendfile on;`);

      /** @param {string} url */
      const download = (url) => async () => assert.equal((await (await fetch(`${url}/map.png`)).arrayBuffer()).byteLength, 1000 * size);
      return { ours: lab.cpu(site, download(`http://${site.address(0, "clients")}`)), nginx: lab.cpu(nginx, download(nginx.url)) };
    },
  },
  {
    name: "sse/item",
    sizes: [1, 10],
    counts: "channels",
    unit: "bytes",
    goals: [FLAT],
    prepare: async (lab, size) => ({ ours: lab.mean(await followChannels(lab, size)) }),
  },
];
