// Keeps `--inspect` working while two processes want its port, as they do during a reload.

import inspector from "node:inspector";
import net from "node:net";
import { pulse } from "./pulse.js";

const RETRY_MS = 500;

/** Tells the watchdog, and returns, whether a breakpoint may stop this process for any time. */
export function checkDebugger() {
  const isOpen = inspector.url() !== undefined;
  Atomics.store(pulse.isDebugged, 0, Number(isOpen));
  return isOpen;
}

/** If Node found the debugger's port taken, opens it as soon as it is free. */
export function claimDebugPort() {
  const flags = [process.env.NODE_OPTIONS, ...process.execArgv].join(" ");
  const flag = flags.match(/(?:^| )--inspect(?:-brk|-wait)?(?:=(?:\[?(\S+?)\]?:)?(\d+))?(?: |$)/);
  if (checkDebugger() || !flag) return;

  const [, host = "127.0.0.1", port = process.debugPort] = flag;
  const retry = () => setTimeout(claimDebugPort, RETRY_MS);
  // `inspector.open` would print each failure.
  const probe = net.createServer().on("error", retry);
  probe.listen(Number(port), host, () => {
    probe.close(() => {
      retry();
      inspector.open(Number(port), host);
      checkDebugger();
    });
  });
}
