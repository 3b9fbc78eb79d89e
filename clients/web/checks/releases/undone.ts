// undone.ts: turns each option of defaults.ts off again.
import "@dunlin/client";

declare module "@dunlin/client" {
  interface TypeOptions {
    exactCallbacks: false;
    exactChannels: false;
    exactRenewal: false;
  }
}
