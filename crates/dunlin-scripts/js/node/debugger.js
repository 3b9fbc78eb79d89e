// Keeps `--inspect` working while two processes want its port, as they do during a reload.

import inspector from "node:inspector";
import net from "node:net";

const RETRY_MS = 500;

/** Whether a breakpoint may stop this process for any time. */
export const awaitsDebugger = () => inspector.url() !== undefined;

/** If Node found the debugger's port taken, opens it as soon as it is free. */
export function claimDebugPort() {
  const flags = [process.env.NODE_OPTIONS, ...process.execArgv].join(" ");
  const flag = flags.match(/(?:^| )--inspect(?:-brk|-wait)?(?:=(?:\[?(\S+?)\]?:)?(\d+))?(?: |$)/);
  if (!flag || awaitsDebugger()) return;

  const [, host = "127.0.0.1", port = process.debugPort] = flag;
  const retry = () => setTimeout(claimDebugPort, RETRY_MS);
  // `inspector.open` would print each failure.
  const probe = net.createServer().on("error", retry);
  probe.listen(Number(port), host, () => {
    probe.close(() => {
      retry();
      inspector.open(Number(port), host);
    });
  });
}
