// A release that lists the class which the first one forgot.

import * as first from "./first.ts";
import { Pet } from "./rules.ts";

export * from "./first.ts";

export class Saga extends first.Saga {
  static known = { ...first.Saga.known, Pet };
}
