// A thread that interrupts code that blocks the rooms, and ends the process when its node is gone. Read next:
// interruptions.js, which serves it on the rooms' thread.
//
// On the lifeline, it sends heartbeats while the rooms make progress. Without them, src/node/keeper.rs kills the
// process. It also describes the code that is blocking them, in case the process doesn't survive that.

const fs = require("node:fs");
const { Session } = require("node:inspector/promises");
const net = require("node:net");
const { setTimeout: sleep } = require("node:timers/promises");
const { parentPort, workerData } = require("node:worker_threads");

/** The period of the heartbeats. */
const CHECK_MS = 500;
/** How often it looks at a thread that has jobs. A loop can fill a small heap within a few of these. */
const POLL_MS = 20;
/** This is the thread's CPU time. By the wall clock, a busy machine would abort healthy rooms. */
const BLOCK_MS = 2000;
/** A loop that mostly waits would take minutes to use that time. */
const BLOCK_WALL_MS = 20_000;
/** After this time, a block is the likely cause of a freeze. */
const LONG_WALL_MS = 1500;
/** A callback that takes this much CPU time is reported. */
const SLOW_MS = 100;
/** A block is one room's, and not a row of many rooms' callbacks, if samples see that room for this much CPU time. */
const ONE_ROOM_MS = 50;
/** A thread that uses less CPU time between two looks is waiting, not starved. */
const WORKING_MS = 5;
/** A loop of promises is often between two microtasks, where it has no stack. */
const SAMPLES_MAX = 20;
/** The interruptions in a row after which the thread is taken for lost. */
const UNRECOVERED_MAX = 4;
/** The same for further callbacks of an interrupted room, such as one timer per bot. Each gets only `SLOW_MS`. */
const REPEATS_MAX = 40;
/** The share of the container's memory at which the code that has doubled the process is interrupted. */
const MEMORY_SHARE_MAX = 0.85;
/** The time for the process's `exit` listeners. */
const EXIT_MS = 1000;
/** The unit of the times in `/proc`. */
const JIFFY_MS = 10;

/** @typedef {import("./interruptions.js").Sample} Sample */
/** @type {import("./interruptions.js").WatchdogData} */
const { pulse, heapMax, memoryMax, group, mark } = workerData;
const lifeline = new net.Socket({ fd: workerData.lifeline });
/** The process groups that end with the node. */
const groups = new Set([group]);
/** Ends the pause of a watchdog that has seen no jobs for a while. */
let wake = () => {};
/** The ID of the last room that was interrupted outside a job. It is aborted, and the process is being replaced. */
let abortedRoom = 0;

lifeline.on("error", () => lifeline.destroy());
lifeline.on("close", () => setTimeout(killAll, EXIT_MS));
lifeline.resume();

parentPort?.on("message", (/** @type {import("./interruptions.js").ToWatchdog} */ message) => {
  if (message.type === "wake") wake();
  if (message.type === "kill") killAll();
  if (message.type === "detached" && message.isRunning) groups.add(message.pid);
  if (message.type === "detached" && !message.isRunning) groups.delete(message.pid);
  if (message.type === "greeting") {
    lifeline.write(`${message.text}\n`);
    watch();
  }
});

/** @param {import("./interruptions.js").FromWatchdog} message */
const tell = (message) => parentPort?.postMessage(message);
/** Sends a `Word` of src/node/keeper.rs. @param {unknown} word */
const say = (word) => lifeline.write(`${JSON.stringify(word)}\n`);
const beats = () => Atomics.load(pulse.beats, 0);

function killAll() {
  // The process's own group comes last.
  for (const target of [...bearersOfMark(), ...[...groups].reverse().map((id) => -id), process.pid]) {
    try {
      process.kill(target, "SIGKILL");
    } catch {
      // That group has ended.
    }
  }
}

/** Returns the IDs of the other processes that have this one's `Mark` of src/node/mark.rs. */
function bearersOfMark() {
  if (!mark) return [];

  try {
    return fs.readdirSync("/proc").map(Number).filter((id) => id > 0 && id !== process.pid && hasMark(id));
  } catch {
    return [];
  }
}

/** @param {number} id */
function hasMark(id) {
  try {
    return fs.readFileSync(`/proc/${id}/environ`, "latin1").split("\0").includes(`ROOMS_PROCESS_MARK=${mark}`);
  } catch {
    // It has ended, or belongs to another user.
    return false;
  }
}

/** Returns a clock of the rooms' thread's CPU time. Workers and the thread pool block no room. */
function openThreadClock() {
  const bytes = Buffer.alloc(1024);
  try {
    const fd = fs.openSync(`/proc/self/task/${process.pid}/stat`, "r");
    return () => {
      const line = bytes.toString("latin1", 0, fs.readSync(fd, bytes, 0, bytes.length, 0));
      const fields = line.slice(line.lastIndexOf(")") + 2).split(" ", 13);
      return (Number(fields[11]) + Number(fields[12])) * JIFFY_MS;
    };
  } catch {
    // Other systems only tell the whole process's time. `Block` counts no more of it than has passed.
    return processTime;
  }
}

/** Includes all threads, but costs a fraction of the thread's own clock. */
function processTime() {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

const threadTime = openThreadClock();

async function watch() {
  /** @type {Block | undefined} */
  let block;
  let lastBeats = beats();
  let pingedBeats = -1;
  /** The process's time when the thread was last known to be free. */
  let freeAtCpuMs = processTime();
  let checked = { at: performance.now(), cpuMs: threadTime(), resident: process.memoryUsage.rss(), isActive: true };
  /** A timer costs several times as much as a plain wait, so the event loop runs only after a check or a block. */
  let needsEvents = true;

  for (;;) {
    if (!checked.isActive && !block) await doze(checked);
    else if (needsEvents || block || Atomics.load(pulse.isEnding, 0)) await sleep(POLL_MS);
    else Atomics.wait(pulse.isEnding, 0, 0, POLL_MS);
    needsEvents = block !== undefined;

    const hasBeaten = beats() !== lastBeats || Atomics.load(pulse.isDebugged, 0) === 1;
    lastBeats = beats();
    if (hasBeaten) {
      block?.end();
      block = undefined;
      freeAtCpuMs = processTime();
    } else if (block) {
      await block.advance();
    } else if (pingedBeats === lastBeats || Atomics.load(pulse.room, 0) !== 0) {
      block = new Block(lastBeats, checked.resident);
      await block.advance();
    } else if (processTime() - freeAtCpuMs >= WORKING_MS) {
      // Outside jobs, only a missing response tells a blocked thread from an idle one.
      pingedBeats = lastBeats;
      tell({ type: "ping" });
    }

    if (performance.now() - checked.at < CHECK_MS) continue;
    const cpuMs = threadTime();
    // Code that can be sampled can also be interrupted, which costs less than the whole process.
    if (!block || block.sampledAt > checked.at || cpuMs - checked.cpuMs >= WORKING_MS) say("Heartbeat");

    const isActive = Atomics.exchange(pulse.isActive, 0, 0) === 1;
    checked = { at: performance.now(), cpuMs, resident: process.memoryUsage.rss(), isActive };
    pingedBeats = lastBeats;
    tell({ type: "check" });
    needsEvents = true;
  }
}

/** Waits for the next check or job. @param {{ isActive: boolean }} checked */
function doze(checked) {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, CHECK_MS + 1);
    wake = () => {
      checked.isActive = true;
      clearTimeout(timer);
      resolve(undefined);
    };
  });
}

/** A time in which the rooms' thread runs one piece of code. */
class Block {
  /** When the thread has last returned a sample. */
  sampledAt = 0;
  #cpuMs = 0;
  /** Many rooms' callbacks can run in a row, and each room has its own budget. @type {Map<number, number>} */
  #cpuMsByRoom = new Map();
  /** The ID of the last room whose code was seen running, or 0. */
  #room = 0;
  #wallMs = 0;
  #last = { at: performance.now(), cpuMs: threadTime() };
  #resident = process.memoryUsage.rss();
  #hadSpace = Atomics.load(pulse.hasSpace, 0) === 1;
  /** @type {Sample | undefined} */
  #sample;
  #isSampling = false;
  #isInterrupted = false;
  /** What the node has last been told. */
  #description = "";
  #beats;
  #earlierResident;

  /** @param {number} count The beats so far. @param {number} earlierResident The memory before it began. */
  constructor(count, earlierResident) {
    this.#beats = count;
    this.#earlierResident = earlierResident;
  }

  async advance() {
    const now = { at: performance.now(), cpuMs: threadTime() };
    // A pause of the whole machine doesn't count.
    const wallMs = Math.min(now.at - this.#last.at, CHECK_MS);
    this.#wallMs += wallMs;
    const cpuMs = Math.min(now.cpuMs - this.#last.cpuMs, wallMs + JIFFY_MS);
    const roomCpuMs = (this.#cpuMsByRoom.get(this.#room) ?? 0) + cpuMs;
    this.#cpuMs += cpuMs;
    this.#cpuMsByRoom.set(this.#room, roomCpuMs);
    this.#last = now;

    const resident = process.memoryUsage.rss();
    const isGrowing = resident - this.#earlierResident > heapMax / 8;
    const isGreedy = resident > 2 * Math.min(this.#resident, this.#earlierResident);
    this.#describe(isGreedy);

    // Native code can't be interrupted. These then never return, and the heartbeats stop.
    const extraMs = Atomics.load(pulse.extraMs, 0);
    const cpuMsMax = this.#isRepeat() ? SLOW_MS : BLOCK_MS + extraMs;
    if (roomCpuMs >= cpuMsMax || this.#wallMs >= BLOCK_WALL_MS + extraMs) await this.#interrupt("time");
    else if (isGreedy && resident > memoryMax * MEMORY_SHARE_MAX) await this.#interrupt("memory");
    else if (isGrowing || this.#wallMs >= SLOW_MS) this.#inspect(isGreedy);
  }

  end() {
    if (this.#description) say({ Block: {} });
    if (this.#sample && !this.#sample.isInJob && this.#cpuMs >= SLOW_MS) {
      const isOneRoom = (this.#cpuMsByRoom.get(this.#sample.culprit) ?? 0) >= ONE_ROOM_MS;
      tell({ type: "slow", sample: this.#sample, ms: this.#wallMs, isOneRoom });
    }
  }

  /** @param {boolean} isGreedy */
  #describe(isGreedy) {
    const room = Atomics.load(pulse.room, 0) || this.#sample?.culprit;
    if (!room || this.#isInterrupted) return;

    const block = { room, hadSpace: this.#hadSpace, isGreedy, isLong: this.#wallMs >= LONG_WALL_MS };
    const description = JSON.stringify(block);
    if (description !== this.#description) say({ Block: block });
    this.#description = description;
  }

  /** Looks at the running code, without making the heartbeats wait for it. @param {boolean} isGreedy */
  async #inspect(isGreedy) {
    if (this.#isSampling) return;
    this.#isSampling = true;

    const session = connect();
    const sample = await this.#takeSample(session, this.#hadSpace);
    session.disconnect();
    if (sample) this.#describe(isGreedy);
    if (sample?.isHeapFull) await this.#interrupt("memory");
    this.#isSampling = false;
  }

  /** Returns `undefined` if the code has finished meanwhile. @param {Session} session @param {boolean} checksHeap */
  async #takeSample(session, checksHeap) {
    const needsStack = !this.#sample?.hasPlace;
    const expression = `globalThis[Symbol.for("dunlin.sample")](${needsStack}, ${checksHeap})`;
    const { result } = await session.post("Runtime.evaluate", { expression, returnByValue: true });
    if (beats() !== this.#beats || typeof result.value?.room !== "number") return undefined;

    /** @type {Sample} */
    const sample = result.value;
    this.sampledAt = performance.now();
    const isNextRoom = sample.room !== 0 && sample.room !== this.#room;
    if (isNextRoom) this.#room = sample.room;
    if (needsStack || isNextRoom) this.#sample = sample;
    return sample;
  }

  /** Ends the running code through the inspector, which opens no port for that. @param {"time" | "memory"} cause */
  async #interrupt(cause) {
    // The two callers can overlap.
    if (Atomics.exchange(pulse.isInterrupting, 0, 1)) return;
    const session = connect();
    while (Atomics.load(pulse.isExchanging, 0)) await sleep(1);

    // One block can run several callbacks, and only the last is interrupted.
    this.#sample = undefined;
    for (let count = 0; count < SAMPLES_MAX && beats() === this.#beats && !this.#hasPlace(); count++) {
      await this.#takeSample(session, false);
    }

    if (beats() === this.#beats) {
      this.#announceInterruption();
      const unrecoveredMax = this.#isRepeat() ? REPEATS_MAX : UNRECOVERED_MAX;
      if (Atomics.add(pulse.interruptions, 0, 1) >= unrecoveredMax) process.kill(process.pid, "SIGKILL");
      abortedRoom = this.#callbackRoom() || abortedRoom;

      await session.post("Runtime.evaluate", { expression: 'globalThis[Symbol.for("dunlin.beforeInterruption")]()' });
      await session.post("Runtime.terminateExecution");
      tell({ type: "interrupted", sample: this.#sample, cause });
      this.#cpuMs = 0;
      this.#cpuMsByRoom.clear();
      this.#wallMs = 0;
      this.#sample = undefined;
    }
    Atomics.store(pulse.isInterrupting, 0, 0);
    session.disconnect();
  }

  /** Node may not survive it, for example while a package has an async hook. */
  #announceInterruption() {
    if (this.#isInterrupted) return;
    this.#isInterrupted = true;
    this.#description = "interrupted";
    say({ Block: { room: this.#sample?.culprit, isInterrupted: true } });
  }

  /** The ID of the room whose callback is running, or 0. */
  #callbackRoom() {
    return this.#sample && !this.#sample.isInJob ? this.#sample.culprit : 0;
  }

  #isRepeat() {
    return abortedRoom !== 0 && this.#callbackRoom() === abortedRoom;
  }

  #hasPlace() {
    return this.#sample?.hasPlace ?? false;
  }
}

function connect() {
  const session = new Session();
  session.connectToMainThread();
  return session;
}
