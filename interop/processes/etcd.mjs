// etcd.mjs: a three-member etcd cluster among a launcher's processes. `DUNLIN_ETCD` names the program.
import assert from "node:assert/strict";
import { get } from "./launcher.mjs";
import { eventually } from "./wait.mjs";

/** @import { Launcher } from "./launcher.mjs" */
/** @typedef {{ name: string, url: string }} Member */

/** The members' client ports on the launcher's host. Each uses the next port for its peers. */
export const ETCD_PORTS = [2379, 2381, 2383];

/** Starts the members, and returns them with the leader first. @param {Launcher} launcher @returns {Promise<Member[]>} */
export async function startEtcd(launcher) {
  const members = ETCD_PORTS.map((port, index) => ({
    name: `etcd-${index + 1}`,
    url: `http://${launcher.host}:${port}`,
    peerUrl: `http://${launcher.host}:${port + 1}`,
  }));
  const cluster = members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  await Promise.all(members.map(({ name, url, peerUrl }) => {
    const command = [
      process.env.DUNLIN_ETCD ?? "etcd", `--name=${name}`, `--initial-cluster=${cluster}`,
      `--listen-client-urls=${url}`, `--advertise-client-urls=${url}`,
      `--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`,
      // The machine does not crash, so `fsync` would only cost time.
      "--unsafe-no-fsync",
    ];
    return launcher.run(name, command, () => get(`${url}/health`), { cwd: launcher.data, detached: true });
  }));
  return eventually(async () => {
    const texts = await Promise.all(members.map(({ url }) => get(`${url}/metrics`)));
    const leader = texts.findIndex((text) => text.includes("\netcd_server_is_leader 1\n"));
    assert(leader >= 0, "etcd has no leader");
    return [...members.slice(leader), ...members.slice(0, leader)];
  });
}
