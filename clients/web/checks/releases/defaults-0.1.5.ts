// defaults-0.1.5.ts: turns on the type options of 0.1.5 for the files that are compiled with it.
import "@dunlin/client";

declare module "@dunlin/client" {
  interface TypeOptions {
    defaults: "0.1.5";
  }
}
