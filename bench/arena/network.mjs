// Stand-ins for the network between players and nodes. They run in the load, so no server pays for them.
import { once } from "node:events";
import { connect, createServer } from "node:net";

/** @import { AddressInfo, Socket } from "node:net" */

/**
 * A WebSocket class that acts as a round-robin balancer: each connection, even a probe, takes the next target.
 * @param {string[]} targets
 */
export function roundRobin(targets) {
  let turn = 0;
  return class extends WebSocket {
    /** @param {string} address */
    constructor(address) {
      const url = new URL(address);
      url.host = targets[turn++ % targets.length];
      super(url.href);
    }
  };
}

/**
 * Starts a proxy that adds a round trip time to the connections to a target. Returns its address.
 * @param {string} target
 * @param {number} roundTripMs
 */
export async function delayed(target, roundTripMs) {
  const [host, port] = target.split(":");
  /** Timers of equal length keep their order. @param {Socket} from @param {Socket} to */
  const pass = (from, to) => {
    from.on("data", (bytes) => setTimeout(() => to.write(bytes), roundTripMs / 2));
    from.on("error", () => {}).on("close", () => setTimeout(() => to.end(), roundTripMs / 2));
  };
  const proxy = createServer({ noDelay: true }, (near) => {
    const far = connect({ host, port: Number(port), noDelay: true });
    pass(near, far);
    pass(far, near);
  });
  await once(proxy.listen(0, host), "listening");
  return `${host}:${/** @type {AddressInfo} */ (proxy.address()).port}`;
}
