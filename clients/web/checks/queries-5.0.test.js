// queries-5.0.test.js: the tests of `refetchQueries` with the oldest supported version.
process.env.QUERY_CORE = "query-core-5.0";

await import("./queries.test.js");
await import("./queries-age.test.js");
await import("./queries-seeded.test.js");
