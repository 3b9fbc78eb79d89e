// changes.js: tells a data-fetching library when to load again. It imports no such library. See changes.d.ts.
export { onUserChange, watchChanges } from "../../channels.js";
export { refetchQueries } from "./refetch.js";
