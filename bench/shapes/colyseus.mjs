// colyseus.mjs: starts the Colyseus peer of this area, and enters its rooms.
import { randomUUID } from "node:crypto";
import { join } from "node:path";
import { accepts } from "../../interop/processes/balancer.mjs";
import { PORTS } from "../../interop/processes/launcher.mjs";
import { joinShape } from "../peers/colyseus-server/client.mjs";

/** @import { Lab } from "./lab.mjs" */

const SERVER = join(import.meta.dirname, "../peers/colyseus-server/shapes.mjs");

/** @param {Lab} lab */
function serveColyseus(lab) {
  return lab.shared("colyseus", async (site) => {
    const command = [process.execPath, SERVER, site.host, String(PORTS.clients)];
    await site.run("server", command, () => accepts(site.host, PORTS.clients));
    site.pids.push(site.pidOf("server"));

    const member = await joinShape(site.url, "World", "nested:10");
    await lab.warmUp(member.round);
    await member.leave();
    return site;
  });
}

/** Enters a room until the row ends. By default it is a new one. @param {Lab} lab @param {string} name @param {string} key */
export async function enterColyseus(lab, name, key, id = String(randomUUID())) {
  const site = await serveColyseus(lab);
  const member = await joinShape(site.url, name, `${key}:${id}`);
  lab.defer(member.leave);
  return { pids: site.pids, ...member };
}
