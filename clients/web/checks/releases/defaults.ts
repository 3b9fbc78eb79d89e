// defaults.ts: turns on the type options of 0.1.4 for the files that are compiled with it.
import "@dunlin/client";

declare module "@dunlin/client" {
  interface TypeOptions {
    defaults: "0.1.4";
  }
}
