// exact-callbacks.ts: turns this type option on for the files that are compiled with it.
import "@dunlin/client";

declare module "@dunlin/client" {
  interface TypeOptions {
    exactCallbacks: true;
  }
}
