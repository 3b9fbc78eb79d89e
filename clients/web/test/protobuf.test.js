// Tests damaged protobuf errors. The client scripts cover valid ones.
import assert from "node:assert/strict";
import { test } from "node:test";

import { readProtobufError } from "../src/dunlin/protobuf.js";

test("a truncated or foreign message is a protocol error", () => {
  for (const hex of ["0a", "0a0334", "0a80", "0affffffff0f", "0a01341001", "0a01341a020a05", "0a01ff"]) {
    assert.throws(() => readProtobufError(Buffer.from(hex, "hex")), { code: "protocol" }, hex);
  }
});
