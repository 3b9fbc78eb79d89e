// page.js: the page of browser.test.js. It shows its rows, and then the items of a channel.
import { useChannel, useSyncStatus } from "@dunlin/client/react";
import { Activity, Component, StrictMode, createElement as h, useEffect, useLayoutEffect } from "react";

/** @typedef {{ client?: any, name?: string, rows?: any[], options?: object, isHidden?: boolean }} Props */

/** Calls of the hook's callbacks, each committed text, pages of history, and the hook's last result. */
export const seen = /** @type {Record<string, any>} */ ({ calls: [], texts: [], pages: [], hook: null });

/** @param {Props} props */
function Lines({ client, name, rows = [], options }) {
  const hook = useChannel(client, name, {
    onItem: ({ body }) => seen.calls.push(body),
    onReset: () => seen.calls.push("reset"),
    onErased: () => seen.calls.push("erased"),
    ...options,
  });
  const { channel, items, isCut } = hook;
  const text = [...rows, ...(isCut ? ["cut"] : []), ...items.map(({ body }) => body)].join();
  useLayoutEffect(() => {
    seen.hook = hook;
    if (text !== seen.texts.at(-1)) seen.texts.push(text);
  });
  useEffect(() => {
    channel?.history({ limit: 1 }).then((page) => seen.pages.push(page.items.length), (error) => seen.pages.push(error.code));
  }, [channel]);
  return h("p", { title: useSyncStatus(channel).state }, text);
}

class Boundary extends Component {
  state = { message: "" };

  /** @param {Error} error */
  static getDerivedStateFromError({ message }) {
    return { message };
  }

  render() {
    return this.state.message ? h("p", { title: "failed" }, this.state.message) : this.props.children;
  }
}

/** @param {Props} props */
export function page({ isHidden, ...props }) {
  return h(StrictMode, null, h(Boundary, null, h(Activity, { mode: isHidden ? "hidden" : "visible", children: h(Lines, props) })));
}
