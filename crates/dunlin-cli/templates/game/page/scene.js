// scene.js: draws the pond on a canvas. The pond is stretched to fill it, and turned if the canvas is upright. Colors come from game.css.
import { DELAY_MS } from "./motion.js";

/**
 * @import { Point } from "./motion.js"
 * @typedef {{ id: string, at: Point, name: string, is_away: boolean, color: string }} Duck
 * @typedef {{ id: string, at: Point, mother: string | null }} Duckling
 * @typedef {{ at: Point, heading: number, speed: number, born: number }} Pose on the screen; `speed` is from 0 to 1
 */

/** As in src/main.rs. @type {Point} */
export const SIZE = [800, 600];
const REACH = 36;
const SPLASH_MS = 1100;
const TURN = 2 * Math.PI;
const [DOWN, WING, BEAK, EYE, TWIG, STRAW] = ["#fcd34d", "#eab020", "#ea7317", "#14242d", "#8a5a2b", "#d9b36c"];
/** Lily pads: x, y, radius and direction. */
const PADS = [[22, 48, 42, 0.6], [78, 14, 28, 2.4], [782, 548, 48, 3.9], [722, 592, 30, 5.4], [796, 468, 20, 2.2], [12, 566, 24, 5.6], [770, 12, 26, 2]];

export class Scene {
  #canvas;
  #pen;
  #style;
  /** Pixels for one unit of the pond. */
  #scale = 1;
  /** @type {Point} */
  #screen = [1, 1];
  /** The time of the current frame, and of the one before. */
  #now = 0;
  #before = 0;
  /** By the ID of a duck or duckling. @type {Map<string, Pose>} */
  #poses = new Map();
  /** @type {{ at: Point, start: number, text: string }[]} */
  #splashes = [];
  /** @type {Point} */
  #nest = [0, 0];

  /** @param {HTMLCanvasElement} canvas */
  constructor(canvas) {
    this.#canvas = canvas;
    this.#pen = /** @type {CanvasRenderingContext2D} */ (canvas.getContext("2d"));
    this.#style = getComputedStyle(canvas);
  }

  /** Swaps x and y if the canvas is upright. @param {Point} point @returns {Point} */
  turn([x, y]) {
    return this.#screen[1] > this.#screen[0] ? [y, x] : [x, y];
  }

  /** @param {Point} pixel @returns {Point} */
  fromScreen([left, top]) {
    const [x, y] = this.turn([left / this.#screen[0], top / this.#screen[1]]);
    return [x * SIZE[0], y * SIZE[1]];
  }

  /** Shows that a nest has taken a duckling. @param {Point} at @param {boolean} wasYours whether this player led it */
  splash(at, wasYours) {
    // `at` is one step before the nest.
    const isHome = Math.hypot(at[0] - this.#nest[0], at[1] - this.#nest[1]) < REACH + 18;
    this.#splashes = [...this.#splashes.slice(-30), { at, start: performance.now() + DELAY_MS, text: isHome ? "+1" : wasYours ? "−1" : "" }];
  }

  /** Empties the canvas, and adapts it to its size on the page. */
  clear() {
    const [width, height] = (this.#screen = [this.#canvas.clientWidth, this.#canvas.clientHeight]);
    const ratio = Math.min(devicePixelRatio, 2);
    const pixels = { width: Math.round(width * ratio), height: Math.round(height * ratio) };
    if (this.#canvas.width !== pixels.width || this.#canvas.height !== pixels.height) Object.assign(this.#canvas, pixels);
    this.#scale = Math.sqrt((width * height) / (SIZE[0] * SIZE[1]));
    this.#pen.setTransform(ratio, 0, 0, ratio, 0, 0);
    this.#pen.clearRect(0, 0, width, height);
    Object.assign(this.#pen, { lineCap: "round", lineJoin: "round", textAlign: "center", textBaseline: "middle" });
  }

  /** @param {{ ducks: Duck[], ducklings: Duckling[], nest: Point, you: string }} frame */
  draw({ ducks, ducklings, nest, you }) {
    [this.#before, this.#now, this.#nest] = [this.#now, performance.now(), nest];
    this.clear();
    this.#poses = new Map([...ducks, ...ducklings].map(({ id, at }) => [id, this.#pose(id, at)]));
    for (let row = 0; row < 9; row += 1) this.#drawWave(row);
    for (const [x, y, radius, heading] of PADS) this.#place([x, y], heading, () => this.#drawPad(radius));
    this.#place(nest, 0, () => this.#drawNest());
    this.#label(nest, "your secret nest", "--card", "--muted");
    for (const duck of ducks) this.#drawLine(duck, ducklings.filter(({ mother }) => mother === duck.id));
    for (const duckling of ducklings) this.#swim(duckling, (pose) => this.#drawBird(pose, 0.6, DOWN, WING));
    for (const duck of ducks) {
      this.#pen.globalAlpha = duck.is_away ? 0.4 : 1;
      this.#swim(duck, (pose) => this.#drawBird(pose, 1.05, this.#color(duck.color), "#00000030"));
      if (duck.id === you) this.#label(duck.at, "you", duck.color, "--card");
      else this.#label(duck.at, duck.name, "--card", "--ink");
    }
    this.#pen.globalAlpha = 1;
    for (const splash of this.#splashes) this.#drawSplash(splash);
  }

  /** @param {Point} point @returns {Point} */
  #toScreen([x, y]) {
    const [left, top] = this.turn([x / SIZE[0], y / SIZE[1]]);
    return [left * this.#screen[0], top * this.#screen[1]];
  }

  /** @param {string} name of a CSS variable */
  #color(name) {
    return this.#style.getPropertyValue(name);
  }

  /** A bird turns gradually to where it moves. @param {string} id @param {Point} point @returns {Pose} */
  #pose(id, point) {
    const at = this.#toScreen(point);
    const last = this.#poses.get(id) ?? { at, heading: Math.random() * TURN, speed: 0, born: this.#now };
    const [x, y] = [at[0] - last.at[0], at[1] - last.at[1]];
    const [isMoving, ease] = [Math.hypot(x, y) > 0.1, 1 - Math.exp((this.#before - this.#now) / 70)];
    const angle = isMoving ? Math.atan2(y, x) - last.heading : 0;
    const heading = last.heading + Math.atan2(Math.sin(angle), Math.cos(angle)) * ease;
    return { at, heading, speed: last.speed + (Number(isMoving) - last.speed) * ease, born: last.born };
  }

  /** Draws around a point, in units of the pond. @param {Point} at @param {number} heading @param {() => void} draw */
  #place(at, heading, draw) {
    this.#pen.save();
    this.#pen.translate(...this.#toScreen(at));
    this.#pen.rotate(heading);
    this.#pen.scale(this.#scale, this.#scale);
    draw();
    this.#pen.restore();
  }

  /** @param {Duck | Duckling} bird @param {(pose: Pose) => void} draw */
  #swim({ id, at }, draw) {
    const pose = /** @type {Pose} */ (this.#poses.get(id));
    this.#place(at, pose.heading + Math.sin(this.#now / 420 + pose.born) * 0.12, () => draw(pose));
  }

  /** @param {string} color @param {string} path as in SVG */
  #fill(color, path) {
    this.#pen.fillStyle = color;
    this.#pen.fill(new Path2D(path));
  }

  /** @param {string} color @param {number} width @param {string} path as in SVG */
  #stroke(color, width, path) {
    Object.assign(this.#pen, { strokeStyle: color, lineWidth: width }).stroke(new Path2D(path));
  }

  /** @param {number} row */
  #drawWave(row) {
    const drift = Math.sin(this.#now / 2600 + row * 1.7);
    this.#place([60 + ((row * 290) % 660) + drift * 16, 40 + row * 64], 0, () => {
      this.#pen.globalAlpha = 0.3 + drift * 0.15;
      this.#stroke(this.#color("--foam"), 1.6, "M-42 0q10-5 21 0t21 0 21 0 21 0");
    });
  }

  /** @param {number} radius */
  #drawPad(radius) {
    this.#pen.scale(radius, radius);
    this.#fill(this.#color("--pad"), "M0 0 .97 .24A1 1 0 1 1 .97 -.24Z");
    this.#stroke("#ffffff30", 1 / radius, "M.55 .6 -.55 -.6M0 .82V-.82M-.55 .6 .55 -.6M0 0H-.82");
  }

  #drawNest() {
    this.#fill(STRAW, circle(0, 0, REACH - 9));
    this.#fill("#00000024", circle(0, 0, 15));
    for (let twig = 0; twig < 22; twig += 1) {
      this.#pen.rotate(2.4);
      this.#stroke(twig % 3 === 0 ? "#b98643" : TWIG, 2.6, `M${21 + (twig % 4) * 2} -15q5 14 ${(twig % 3) * 2 - 4} 29`);
    }
    this.#pen.rotate(this.#now / 4000);
    this.#pen.setLineDash([3, 7.05]);
    this.#stroke(this.#color("--accent"), 2, circle(0, 0, REACH + 4));
  }

  /** A ribbon in a duck's color, from the duck through its ducklings. @param {Duck} duck @param {Duckling[]} brood */
  #drawLine(duck, brood) {
    this.#pen.globalAlpha = 0.22;
    this.#stroke(this.#color(duck.color), 26 * this.#scale, `M${[duck, ...brood].map(({ at }) => this.#toScreen(at)).join("L")}`);
    this.#pen.globalAlpha = 1;
  }

  /** A bird from above, facing right. @param {Pose} pose @param {number} size @param {string} body @param {string} wings */
  #drawBird({ speed, born }, size, body, wings) {
    const grown = size * Math.min(1, (this.#now - born) / 250);
    const alpha = this.#pen.globalAlpha;
    this.#pen.scale(grown, grown);
    this.#pen.translate(5, 0);
    this.#pen.globalAlpha = alpha * speed * 0.7;
    this.#stroke(this.#color("--foam"), 2, "M6 -15Q-10 -17 -30 -24M6 15Q-10 17 -30 24");
    this.#pen.globalAlpha = alpha;
    this.#fill("#04222a14", "M-27 0C-19 -8 -15 -16 -2 -16S16 -9 16 0 11 16 -2 16 -19 8 -27 0");
    this.#fill(body, "M-24 0C-16 -6 -13 -13 -2 -13S13 -7 13 0 9 13 -2 13 -16 6 -24 0");
    this.#fill(wings, "M4 -10Q-9 -15 -17 -4Q-4 -2 4 -10M4 10Q-9 15 -17 4Q-4 2 4 10");
    this.#fill(BEAK, "M17 -4.5Q28 -4.5 28 0T17 4.5");
    this.#fill("#00000026", circle(9.5, 0, 9.5));
    this.#fill(body, circle(11.5, 0, 9));
    this.#fill("#fff", circle(14, -4.6, 2.7) + circle(14, 4.6, 2.7));
    this.#fill(EYE, circle(14.7, -4.6, 1.7) + circle(14.7, 4.6, 1.7));
  }

  /** A text below a point, or above it near the edge. @param {Point} at @param {string} text @param {string} back @param {string} front */
  #label(at, text, back, front) {
    const [pen, [x, y], gap] = [this.#pen, this.#toScreen(at), REACH * this.#scale + 15];
    pen.font = `600 ${this.#scale < 0.8 ? 11 : 12}px system-ui, sans-serif`;
    const half = pen.measureText(text).width / 2 + 8;
    const left = Math.min(Math.max(x, half + 4), this.#screen[0] - half - 4);
    const top = y + gap + 12 > this.#screen[1] ? y - gap : y + gap;
    pen.fillStyle = this.#color(back);
    pen.beginPath();
    pen.roundRect(left - half, top - 9, 2 * half, 18, 9);
    pen.fill();
    pen.fillStyle = this.#color(front);
    pen.fillText(text, left, top + 0.5);
  }

  /** @param {{ at: Point, start: number, text: string }} splash */
  #drawSplash({ at, start, text }) {
    const age = (this.#now - start) / SPLASH_MS;
    if (age < 0 || age > 1) return;
    const color = this.#color(text === "" ? "--foam" : text === "+1" ? "--good" : "--bad");
    this.#place(at, 0, () => {
      this.#pen.globalAlpha = 1 - age * age;
      this.#stroke(color, 3 * (1 - age), circle(0, 0, 10 + Math.sqrt(age) * 36) + circle(0, 0, 4 + age * 22));
      Object.assign(this.#pen, { font: "800 24px system-ui, sans-serif", fillStyle: color }).fillText(text, 0, -24 - age * 44);
    });
  }
}

/** A circle as a path. @param {number} x @param {number} y @param {number} radius */
function circle(x, y, radius) {
  return `M${x - radius} ${y}a${radius} ${radius} 0 0 0 ${2 * radius} 0a${radius} ${radius} 0 0 0 ${-2 * radius} 0`;
}
