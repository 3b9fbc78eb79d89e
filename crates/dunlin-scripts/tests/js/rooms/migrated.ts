// A release with a new version of the state.

import * as listed from "./listed.ts";

export * from "./listed.ts";

export class Saga extends listed.Saga {
  static options = { version: 2 };

  static migrate(state: listed.Saga["state"], from: number) {
    return { ...state, spell: `version ${from} had ${state.hero.wins} win` };
  }
}
