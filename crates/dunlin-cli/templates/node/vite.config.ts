// Builds the page, serves it in development, and configures the tests. The rooms need no build.
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { defineConfig } from "vitest/config";

const root = join(import.meta.dirname, "page");
const pages = readdirSync(root).filter((name) => name.endsWith(".html"));

export default defineConfig({
  root,
  // dunlin logs to the same terminal.
  clearScreen: false,
  server: {
    host: "127.0.0.1",
    // Forwards the page's connection to `clients.listen` in dunlin.toml.
    proxy: { "^/ws($|[?])": { target: "ws://127.0.0.1:3250", ws: true } },
  },
  build: {
    outDir: "../dist",
    emptyOutDir: true,
    rolldownOptions: {
      input: pages.map((name) => join(root, name)),
      // During a rollout, a page's requests reach both old and new nodes, so a name with a hash could be
      // missing. reload.js also needs stable names. Browsers revalidate the files by their ETags instead.
      output: { entryFileNames: "[name].js", chunkFileNames: "[name].js", assetFileNames: "[name][extname]" },
    },
  },
  test: { root: import.meta.dirname },
});
