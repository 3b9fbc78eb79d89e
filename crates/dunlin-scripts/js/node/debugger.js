// Opens the port of `--inspect`. Node is configured not to, because it would complain and give up while another process
// has that port, as the previous one does during a reload.

import inspector from "node:inspector";
import net from "node:net";
import { pulse } from "./pulse.js";

const RETRY_MS = 500;
/** The lowest port that the system picks at random. */
const EPHEMERAL_PORT_MIN = 32768;

/** Whether any open port is meant for a person. */
let expectsDebugger = false;

/** Tells the watchdog, and returns, whether a breakpoint may stop this process for any time. */
export function checkDebugger() {
  // Error trackers open a random port to read local variables, which must not turn the watchdog off.
  const isOpen = inspector.url() !== undefined && (expectsDebugger || process.debugPort < EPHEMERAL_PORT_MIN);
  Atomics.store(pulse.isDebugged, 0, Number(isOpen));
  return isOpen;
}

/** Does what Node's flags ask for. If the port is taken, it is opened as soon as it is free. @param {boolean} isDev */
export async function openDebugger(isDev) {
  const flags = [process.env.NODE_OPTIONS, ...process.execArgv].join(" ");
  const modes = Array.from(flags.matchAll(/(?<!\S)"?--inspect(-brk|-wait)?(?![\w-])/g), ([, mode]) => mode);
  expectsDebugger = isDev || modes.length > 0 || "VSCODE_INSPECTOR_OPTIONS" in process.env;
  if (modes.length === 0) return;

  const host = hostIn(flags);
  const port = process.debugPort;
  const isOpen = await tryToOpen(host, port, modes.some(Boolean));
  // eslint-disable-next-line no-debugger -- This is where `--inspect-brk` stops, before the project's first line.
  if (isOpen && modes.includes("-brk")) debugger;

  const retry = async () => {
    if (!(await tryToOpen(host, port, false))) setTimeout(retry, RETRY_MS).unref();
  };
  if (!isOpen) setTimeout(retry, RETRY_MS).unref();
}

/** @param {string} flags */
function hostIn(flags) {
  const addresses = flags.matchAll(/--inspect(?:-brk=|-wait=|=|-port[= ])([^\s"]+)/g);
  const hosts = Array.from(addresses, ([, address]) => address.replace(/(^|:)\d+$/, "").replace(/^\[|\]$/g, ""));
  return hosts.findLast(Boolean) ?? "127.0.0.1";
}

/** Returns false if the port is taken. @param {string} host @param {number} port @param {boolean} waits */
async function tryToOpen(host, port, waits) {
  const isTaken = await new Promise((resolve) => {
    const probe = net.createServer();
    probe.on("error", (/** @type {NodeJS.ErrnoException} */ error) => resolve(error.code === "EADDRINUSE"));
    probe.listen(port, host, () => probe.close(() => resolve(false)));
  });

  // Node reports any other failure.
  if (!isTaken && inspector.url() === undefined) inspector.open(port, host, waits);
  checkDebugger();
  return !isTaken;
}
