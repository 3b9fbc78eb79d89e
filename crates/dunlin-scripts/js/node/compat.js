// What older defaults do differently in the Node process. src/compat.rs resolves and describes each field.

/** With the newest defaults, which `dunlin/testing` uses too, all are false. */
export const legacy = {
  newFieldsNeedMigration: false,
  fullMemoryEndsProcess: false,
  detachedProcessesSurvive: false,
  stdinNeverEnds: false,
  payloadsAreLossy: false,
  foreignNamesAreWarnings: false,
};

/** @typedef {typeof legacy} Legacy */
