// Tells `rooms`, `users` and `channels` which test room or test server the running code belongs to.

import { AsyncLocalStorage } from "node:async_hooks";
import { rejectWhileLoading, setEngine } from "../handles.js";

/** @typedef {{ node: import("./node.js").TestNode, embedder?: import("./embedder.js").TestEmbedder }} Origin */

/** It is empty in the test's own code. @type {AsyncLocalStorage<Origin>} */
export const origin = new AsyncLocalStorage();

/** Lets the test's own code, such as a route that it calls, use this server. @param {import("./node.js").TestNode} latest */
export function connectHandles(latest) {
  function currentNode() {
    const node = origin.getStore()?.node ?? latest;
    return node.project.classes.size > 0 ? node : rejectWhileLoading();
  }

  function link() {
    const embedder = origin.getStore()?.embedder;
    return embedder && !embedder.isGone ? embedder.runner.link : currentNode().link;
  }
  setEngine({ link, servicesOf: (Class) => currentNode().project.servicesOf(Class) });
}
