// defaults-unknown.ts: must not compile, because there is no such release.
import { connect } from "@dunlin/client";

declare module "@dunlin/client" {
  interface TypeOptions {
    defaults: "0.1.40";
  }
}

connect("/");
