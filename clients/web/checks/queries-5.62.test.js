// queries-5.62.test.js: the tests of `refetchQueries` with a version that streams, but still cancels fetches the old way.
process.env.QUERY_CORE = "query-core-5.62";

await import("./queries.test.js");
await import("./queries-age.test.js");
await import("./queries-seeded.test.js");
