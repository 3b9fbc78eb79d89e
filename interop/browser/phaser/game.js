// game.js: click the dot to score. It loads one asset of each kind, all of which assets.mjs generates.
import { CANVAS, Game, Scene } from "phaser";

const output = /** @type {HTMLOutputElement} */ (document.querySelector("output"));
const { instance } = await WebAssembly.instantiateStreaming(fetch("/rules.wasm"));
const add = /** @type {(a: number, b: number) => number} */ (instance.exports.add);

class Catch extends Scene {
  score = 0;

  preload() {
    this.load.image("ground", "/art/ground^1.png");
    this.load.image("dot", `/art/${encodeURIComponent("dot@2x.png")}`);
    this.load.audio("beep", "/beep.wav");
    this.load.json("level", "/level.tmj");
  }

  create() {
    const { x, y, points } = this.cache.json.get("level");
    this.add.image(0, 0, "ground").setOrigin(0);

    const dot = this.add.image(x, y, "dot").setInteractive();
    dot.on("pointerdown", () => {
      this.sound.play("beep");
      this.score = add(this.score, points);
      output.value = `score ${this.score}`;
    });

    this.game.events.once("postrender", () => {
      output.value = "ready";
    });
  }
}

new Game({ type: CANVAS, parent: "game", width: 256, height: 256, banner: false, scene: Catch });
