// Fails unless the tests run each line and function of the rooms in docs/typescript-rooms.md and its recipes.
import { defineConfig } from "vitest/config";
import examples from "./examples.json" with { type: "json" };

export default defineConfig({
  test: {
    testTimeout: 120_000,
    coverage: { enabled: true, include: examples, reporter: "text", thresholds: { lines: 100, functions: 100 } },
  },
});
