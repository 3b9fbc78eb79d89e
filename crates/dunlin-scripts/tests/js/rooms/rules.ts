// The classes and constants of the test rooms. They have their own file, because a move must renew all modules.

import type { KnownClass } from "dunlin";

export const PHASE = { wait: { name: "wait" }, play: { name: "play" } };
export const ids = { next: 0 };

export class Player {
  wins = 0;

  win() {
    return ++this.wins;
  }

  toJSON() {
    return { wins: this.wins };
  }
}

export class Deck {
  #cards: number[];

  constructor(cards: number[]) {
    this.#cards = cards;
  }

  draw() {
    return this.#cards.pop();
  }

  toJSON() {
    return { left: this.#cards.length };
  }

  static stored: KnownClass<Deck, number[]> = { class: this, save: (deck) => deck.#cards, load: (cards) => new Deck(cards) };
}

/** The first release forgets to list it. */
export class Pet {
  name = "Rex";

  greet() {
    return `${this.name} barks`;
  }
}
