/**
 * Entry point of the *guard*, a second thread in each process that runs isolated tasks (a
 * *runner*). It keeps working when a handler blocks the main thread, and has two jobs.
 *
 * It holds the *lifeline*, a pipe to the worker. When the pipe closes, the worker is dead, for
 * whatever reason. The guard then kills the runner's whole process group, so that no orphans
 * remain.
 *
 * While an attempt runs, it checks the memory of the process every {@link PERIOD_MS}. Near the
 * limit it writes a warning to the lifeline, because V8 aborts a process with a full heap without a
 * message. Above the limit it reports that and kills the group. The worker reads these lines after
 * the process has ended. After a second without an attempt, the guard sleeps until the main thread
 * wakes it with a message.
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
  /** The memory of the {@link GuardBoard}: the flags "main thread is busy" and "guard sleeps". */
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
port.on("message", poll);
port.postMessage("ready");
poll();

/** Checks the memory if an attempt runs, and schedules the next check unless it may sleep. */
function poll(): void {
  idleSamples = board.busy ? 0 : idleSamples + 1;
  if (board.busy) checkMemory();
  if (idleSamples < IDLE_SAMPLES_MAX || !board.fallAsleep()) systemClock.after(PERIOD_MS, poll);
}

/** Kills the process at its limit. Below it, reports each crossing of the warning threshold. */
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
