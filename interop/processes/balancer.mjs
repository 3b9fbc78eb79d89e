// balancer.mjs: runs nginx and HAProxy with the files of a project.
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";

/** @import { Launcher } from "./launcher.mjs" */

/** @typedef {"nginx" | "haproxy"} Balancer */

/**
 * Copies the project's file for a balancer with the launcher's host in place of 127.0.0.1, and returns the command that runs it.
 * @param {Launcher} launcher
 * @param {Balancer} balancer
 * @param {(text: string) => string} edit changes the copy
 */
export function balancerCommand({ folder, data, host }, balancer, edit) {
  const name = { nginx: "nginx.conf", haproxy: "haproxy.cfg" }[balancer];
  const file = join(data, name);
  writeFileSync(file, edit(readFileSync(join(folder, "cluster", name), "utf8")).replaceAll("127.0.0.1", host));
  if (balancer === "haproxy") return ["haproxy", "-f", file];
  // This stands for the main file of a distribution, which includes conf.d.
  const main = join(data, "main.conf");
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${kind};`).join(" ");
  writeFileSync(main, `daemon off; master_process off; pid nginx.pid; events {} http { access_log off; ${paths} include ${file}; }`);
  return ["nginx", "-e", "stderr", "-p", data, "-c", main];
}

/** Succeeds if a port accepts a connection. @param {string} host @param {number} port */
export async function accepts(host, port) {
  const socket = connect({ host, port });
  await once(socket, "connect").finally(() => socket.destroy());
}
