// exact-renewal.ts: compiles only if `renewLogin` has its exact type.
import { connect } from "@dunlin/client";

// @ts-expect-error It returns a promise.
export const renewed: number = connect("/", { defaults: "0.1.4" }).renewLogin();
