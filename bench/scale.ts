/**
 * `npm run bench -- scale [--store URL --tasks 40000 --seconds 20]`: what must stay small when
 * there is more of something else.
 *
 * More worker processes on one backlog: the rate, the takes that were lost to others, what each
 * task is watched and read. Two of which one is slow: whether the other one helps it. Nothing to
 * do: what two worker processes write and what time they use. Many handles that wait: the memory
 * that they take. Lists: the time of a page of 100 tasks when more come after it. Tasks that pass
 * through: how fast a generator of them is written, and tasks that are kept for no time are
 * removed, with the memory that it takes. Keys that wait for a limit: when a task of another limit
 * starts beside them, and how long a worker that begins blocks its process. Ended workflows whose
 * retention is over: how many are removed in a second, and when the 1,000 other tasks beside them
 * are gone. Looking back: how long the dashboard's overview of the last minutes takes on an
 * embedded store in which so many tasks have ended since, and how long it holds up its process. How
 * the rate and the memory of a worker change with the backlog is measured by `npm run bench --
 * peers --scenarios backlog`.
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { createApp } from "etask";
import { readOptions } from "../test/support/program-options.ts";
import type { Counts } from "../test/system/cost/meter.ts";
import { waitBeside } from "./keys.ts";
import { lookBack } from "./looking-back.ts";
import { timePages } from "./pages.ts";
import { type Passage, passIn, passThrough } from "./passing.ts";
import { cpuSecondsOf } from "./peers/usage.ts";
import { sweepWorkflows } from "./sweeping.ts";
import { empty, input } from "./tasks.ts";

const PROCESSES = [1, 2, 8];
const HANDLES = 10_000;
const ENDED_WORKFLOWS = [1_000, 10_000, 100_000];
const ENDED_SINCE = [3_000, 20_000];
const WAITING_KEYS = [1_000, 10_000, 100_000];
const SETTLE_MS = 5_000;

/** What starting leaves behind is not what an idle process costs. */
const IDLE_AFTER_MS = 30_000;

const { values, number } = readOptions(import.meta.url, {
  store: { type: "string" },
  tasks: { type: "string", default: "40000" },
  seconds: { type: "string", default: "20" },
});
const tasks = number("tasks", 1, 1_000_000);
const seconds = number("seconds", 1, 3_600);
const directory = await mkdtemp(join(tmpdir(), "etask-bench-"));
const url = values.store ?? `embedded:${directory}/store`;

/** What a worker process says, and at its end all of it. */
interface Said {
  readonly finished: number;
  readonly firstAt?: number;
  readonly lastAt?: number;
  readonly counts?: Counts;
}

try {
  await using app = await createApp({ store: url, tasks: [empty], beat: false });
  console.log(`store ${url.replace(/\/\/[^@/]*@/, "//")}`);
  for (const count of PROCESSES) await measureWorkers(count);
  await measureUnequal();
  await measureIdle(() => app.backend.list({ limit: 1 }).then(({ revision }) => revision));
  await measureHandles();
  const counts = [tasks / 4, tasks, tasks * 4].map(Math.ceil);
  for (const count of counts) {
    const { first, median } = await timePages(app, count);
    say(`a page of ${count} tasks`, { "first [ms]": first, "median [ms]": median });
  }
  for (const count of counts) sayPassage(`${count} inputs handed over`, await passIn(app, count));
  for (const count of counts) {
    const { left, ...passage } = await passThrough(app.store, count);
    sayPassage(`${count} tasks kept for no time`, passage, { "not yet removed": left });
  }
  for (const count of WAITING_KEYS) {
    const { heldMs, otherMs, perSecond } = await waitBeside(app.store, count);
    say(`${count} keys that wait for a limit`, {
      "a task of another limit [ms]": otherMs,
      "longest hold [ms]": heldMs,
      "then tasks/s": perSecond,
    });
  }
  for (const count of ENDED_SINCE) {
    const { medianMs, worstMs, heldMs } = await lookBack(`embedded:${directory}/${count}`, count);
    say(`looking back over ${count} tasks`, {
      "median [ms]": medianMs,
      "worst [ms]": worstMs,
      "longest hold [ms]": heldMs,
    });
  }
  // The program becomes faster while it runs.
  await sweepWorkflows(app.store, 1_000);
  for (const count of ENDED_WORKFLOWS) {
    const { perSecond, othersMs } = await sweepWorkflows(app.store, count);
    const figures = { "removed/s": perSecond, "1,000 other tasks gone after [ms]": othersMs };
    say(`${count} ended workflows`, figures);
  }
} finally {
  await rm(directory, { recursive: true, force: true });
}

async function measureWorkers(count: number): Promise<void> {
  const { ends, tasksPerSecond } = await workOff(
    `scale-${process.pid}-${count}`,
    Array.from({ length: count }, () => 0),
  );
  const each = (name: keyof Counts) => sum(ends.map(({ counts }) => counts?.[name] ?? 0)) / tasks;
  say(`${count} worker processes`, {
    "tasks/s": tasksPerSecond,
    "lost takes [%]": 100 * each("refused"),
    "changes watched a task": each("events"),
    "entries read a task": each("entries"),
  });
}

/** One of two workers needs a millisecond of its processor for each task. */
async function measureUnequal(): Promise<void> {
  const { ends, tasksPerSecond } = await workOff(`unequal-${process.pid}`, [0, 1]);
  say("2 worker processes, one of them slow", {
    "tasks/s": tasksPerSecond,
    "done by the slow one [%]": (100 * (ends[1]?.finished ?? 0)) / tasks,
  });
}

/** Works off a backlog with a process for each of `taskMs`, which is what it needs for a task. */
async function workOff(queue: string, taskMs: readonly number[]) {
  const workers = await startWorkers(queue, taskMs);
  await empty.delayMany(
    Array.from({ length: tasks }, () => input),
    { queue },
  );
  await until(() => sum(workers.map(({ said }) => said.finished)) >= tasks);
  const ends = await Promise.all(workers.map(stopWorker));
  const worked = ends.filter(({ finished }) => finished > 0);
  const first = Math.min(...worked.map(({ firstAt = 0 }) => firstAt));
  const last = Math.max(...worked.map(({ lastAt = 0 }) => lastAt));
  return { ends, tasksPerSecond: (tasks * 1_000) / (last - first) };
}

async function measureIdle(revision: () => Promise<number>): Promise<void> {
  const workers = await startWorkers(`idle-${process.pid}`, [0, 0]);
  await new Promise((resolve) => setTimeout(resolve, IDLE_AFTER_MS));
  const pids = workers.map(({ child }) => child.pid ?? 0);
  const [before, from] = [cpuSecondsOf(pids), await revision()];
  await new Promise((resolve) => setTimeout(resolve, seconds * 1_000));
  const cpuSeconds = cpuSecondsOf(pids) - before;
  const processSeconds = workers.length * seconds;
  say("idle, each of 2 worker processes", {
    "writes/s": ((await revision()) - from) / processSeconds,
    "of a core [%]": (100 * cpuSeconds) / processSeconds,
  });
  await Promise.all(workers.map(stopWorker));
}

async function measureHandles(): Promise<void> {
  const before = heapBytes();
  const handles = await empty.delayMany(
    Array.from({ length: HANDLES }, () => input),
    { queue: `waiting-${process.pid}` },
  );
  const ended = new AbortController();
  const waits = Promise.allSettled(handles.map((each) => each.result({ signal: ended.signal })));
  await new Promise((resolve) => setTimeout(resolve, SETTLE_MS));
  say(`${HANDLES} handles that wait`, { "heap [MB]": (heapBytes() - before) / 1e6 });
  ended.abort();
  await waits;
}

interface WorkerProcess {
  readonly child: ChildProcess;
  said: Said;
}

function startWorkers(queue: string, taskMs: readonly number[]): Promise<readonly WorkerProcess[]> {
  return Promise.all(
    taskMs.map(async (ms) => {
      const program = new URL("./scale-worker.ts", import.meta.url);
      const child = fork(program, [url, queue, `${ms}`], { execArgv: ["--import", "tsx"] });
      const worker: WorkerProcess = { child, said: { finished: 0 } };
      child.on("message", (said: Said) => {
        worker.said = said;
      });
      await once(child, "message");
      return worker;
    }),
  );
}

async function stopWorker(worker: WorkerProcess): Promise<Said> {
  const ended = once(worker.child, "exit");
  worker.child.send("stop");
  await ended;
  return worker.said;
}

async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await new Promise((resolve) => setTimeout(resolve, 50));
}

/** What is left when all garbage is gone. */
function heapBytes(): number {
  setFlagsFromString("--expose-gc");
  (runInNewContext("gc") as () => void)();
  return process.memoryUsage().heapUsed;
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((total, number) => total + number, 0);
}

function sayPassage(what: string, passage: Passage, more: Readonly<Record<string, number>> = {}) {
  say(what, {
    "tasks/s": passage.tasksPerSecond,
    "heap [MB]": passage.heapBytes / 1e6,
    "longest hold [ms]": passage.heldMs,
    ...more,
  });
}

function say(what: string, figures: Readonly<Record<string, number>>): void {
  const texts = Object.entries(figures).map(([name, value]) => `${name} ${value.toFixed(2)}`);
  console.log(`${what}: ${texts.join(", ")}`);
}
