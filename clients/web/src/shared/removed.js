// Rejects options that a release has removed, because ignoring them would change what a program does.

/** @param {object} options The options of `stay` or `sync`. */
export function rejectRemovedOptions(options) {
  if (!("again" in options) || options.again === undefined) return;
  throw new TypeError(
    "the option `again` was removed, because a `create` call now returns to its own room: " +
      "delete it, and make the `create` handler on your server safe to run twice",
  );
}
