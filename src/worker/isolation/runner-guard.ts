/**
 * Entry point of the guard. It is a separate thread in a runner process, so that it keeps working
 * when the main thread is blocked.
 *
 * The guard holds the lifeline, a pipe to the worker. When the worker's end closes, the worker is
 * dead, for whatever reason, and the guard kills the runner's whole process group, so that no
 * orphans remain.
 *
 * While an attempt runs, the guard checks the memory of the process every {@link PERIOD_MS}; after
 * a second without an attempt, it sleeps until it is woken. Near the limit it sends a warning on
 * the lifeline, because V8 aborts a process with a full heap without a message. Above the limit it
 * reports that and kills the group. The worker reads these messages after the process has ended.
 */
import { Socket } from "node:net";
import { parentPort, workerData } from "node:worker_threads";
import { systemClock } from "../../base/time/clock.ts";
import { GuardBoard } from "./guard-board.ts";
import { LIFELINE_FD, type LifelineWord, NEARLY } from "./lifeline.ts";

const PERIOD_MS = 50;
/** How many checks in a row must find no running attempt before the guard sleeps. */
const IDLE_SAMPLES_MAX = 20;

/** The data that the guard gets at its start. */
export interface GuardData {
  readonly memoryBytes: number;
  /** The memory of the {@link GuardBoard}. */
  readonly shared: SharedArrayBuffer;
}

const port = parentPort;
if (!port) throw new Error("runner-guard.ts must be run as a worker thread.");
const { memoryBytes, shared } = workerData as GuardData;
const board = new GuardBoard(shared);

const lifeline = new Socket({ fd: LIFELINE_FD, readable: true, writable: true });
lifeline.on("error", killGroup);
lifeline.on("close", killGroup);
lifeline.resume();

let hasWarned = false;
let idleSamples = 0;
port.on("message", look);
port.postMessage("ready");
look();

function look(): void {
  idleSamples = board.busy ? 0 : idleSamples + 1;
  if (board.busy) checkMemory();
  if (idleSamples < IDLE_SAMPLES_MAX || !board.fallAsleep()) systemClock.after(PERIOD_MS, look);
}

function checkMemory(): void {
  const rss = process.memoryUsage.rss();
  if (rss >= memoryBytes) send("over", rss, killGroup);
  else if (rss >= memoryBytes * NEARLY !== hasWarned) {
    hasWarned = !hasWarned;
    send(hasWarned ? "nearly" : "below", rss);
  }
}

function send(word: LifelineWord, rss: number, then: () => void = () => {}): void {
  lifeline.write(`${word} ${rss}\n`, then);
}

function killGroup(): void {
  // Windows has no process groups.
  process.kill(process.platform === "win32" ? process.pid : -process.pid, "SIGKILL");
}
