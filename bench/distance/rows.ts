import { monotonicMs } from "../relayed/link.ts";
import type { Deployment } from "./deployment.ts";
import { type Commands, LINKS, PARTS, type Shape, SLOTS, type Span } from "./protocol.ts";

const CALLS = 5;
const CHAINS = 3;
/** Enough for the end of a task to be recorded before the next call. */
const REST_TRIPS = 3;
const RUNS: Readonly<Record<Shape, number>> = {
  task: 1,
  steps: PARTS,
  children: PARTS,
  chain: LINKS,
};
const KEYED_TASKS = 17;
const TASKS_PER_SLOT = 6;
const WIRE_TASKS = 100;
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2;

/** Returns samples, and leaves no task waiting. */
type Measure = (deployment: Deployment, workers: number) => Promise<readonly number[]>;

/** Something that is counted. */
export interface Row {
  readonly name: string;
  readonly title: string;
  readonly group: "work" | "opening" | "wire";
  /** It is sensitive to CPU time and needs much of it, so systems take turns. */
  readonly isExclusive?: true;
  readonly measure: Measure;
}

/** All rows, in their order within a table. */
export const ROWS: readonly Row[] = [
  rowOf("work", "enqueue", "an enqueue", calls(CALLS, {}, untilAnswer)),
  rowOf("work", "start", "from enqueue to start", calls(CALLS, {}, untilStart)),
  rowOf("work", "result", "from enqueue to result", calls(CALLS, { awaited: true }, untilAnswer)),
  rowOf("work", "step", "a step", calls(1, { shape: "steps" }, betweenStarts)),
  rowOf("work", "child", "a child task", calls(1, { shape: "children" }, betweenStarts)),
  rowOf(
    "work",
    "chain",
    "a chain of five, to its result",
    calls(CHAINS, { shape: "chain", awaited: true }, untilAnswer),
  ),
  rowOf("work", "key", "the next task of a key, under `running: 1`", keyPauses),
  {
    ...rowOf("work", "slot", "a slot's pause in a backlog, with ten slots", slotPauses),
    isExclusive: true,
  },
  rowOf("opening", "open-app", "opening an app, and the first enqueue", openApp),
  rowOf("opening", "open-worker", "opening a worker, to its first start", openWorker),
  rowOf("wire", "wire-100", "a task of 100 B", traffic(100)),
  rowOf("wire", "wire-2k", "a task of 2 kB", traffic(2_000)),
];

function rowOf(group: Row["group"], name: string, title: string, measure: Measure): Row {
  return { group, name, title, measure };
}

/** Makes one call after another in an idle cluster, and counts the trips of `spansOf` each. */
function calls(
  count: number,
  command: Commands["send"],
  spansOf: (call: Span, runs: readonly Span[]) => readonly Span[],
): Measure {
  return async (deployment, workers) => {
    const call = async () =>
      spansOf(
        await deployment.send(command),
        await deployment.takeRuns(RUNS[command.shape ?? "task"]),
      );
    await deployment.prepare("latency", workers);
    // The first call of a kind may load code and open connections.
    await call();
    deployment.moveAway();
    const spans: Span[] = [];
    for (let made = 0; made < count; made += 1) {
      await deployment.rest(REST_TRIPS);
      spans.push(...(await call()));
    }
    return spans.map(({ from, to }) => deployment.site.link.trips(from, to));
  };
}

function untilAnswer(call: Span): readonly Span[] {
  return [call];
}

function untilStart(call: Span, runs: readonly Span[]): readonly Span[] {
  return runs.map((run) => ({ from: call.from, to: run.from }));
}

function betweenStarts(_call: Span, runs: readonly Span[]): readonly Span[] {
  return runs.slice(1).map((run, index) => ({ from: (runs[index] as Span).from, to: run.from }));
}

async function keyPauses(deployment: Deployment, workers: number): Promise<readonly number[]> {
  await deployment.prepare("keyed", workers);
  return pauses(deployment, Array(KEYED_TASKS).fill(2), 1);
}

async function slotPauses(deployment: Deployment, workers: number): Promise<readonly number[]> {
  await deployment.prepare("backlog", workers);
  const slots = workers * SLOTS;
  // Spread evenly from 1.5 to 4.5, so that no system gains by tasks that end together.
  const tripsOf = (_: unknown, index: number) => 1.5 + 3 * ((index * GOLDEN_RATIO) % 1);
  return pauses(deployment, Array.from({ length: slots * TASKS_PER_SLOT }, tripsOf), slots);
}

/**
 * Fills a backlog with tasks that last so many round trips, of which `slots` run at once. Pairs
 * each end with the start that it makes room for, except in the first round.
 */
async function pauses(
  deployment: Deployment,
  durations: readonly number[],
  slots: number,
): Promise<readonly number[]> {
  const { link, roundTripMs } = deployment.site;
  await deployment.send({ durationsMs: durations.map((trips) => trips * roundTripMs) });
  // Steps would batch the calls of several slots.
  deployment.moveAway({ stepped: slots === 1 });
  const movedAt = monotonicMs();
  const runs = await deployment.takeRuns(durations.length);
  const ends = runs.map(({ to }) => to).sort((a, b) => a - b);
  return ends.flatMap((end, index) => {
    const next = runs[index + slots];
    return next && index >= slots && end > movedAt ? [link.trips(end, next.from)] : [];
  });
}

async function openApp(deployment: Deployment): Promise<readonly number[]> {
  await deployment.prepare("latency", 1);
  const from = await beginCold(deployment, "producer");
  await deployment.openProducer();
  const { to } = await deployment.send();
  const trips = deployment.site.link.busyTrips(from, to);
  deployment.site.link.setDistance(0);
  await deployment.addWorker();
  await deployment.takeRuns(1);
  return [trips];
}

async function openWorker(deployment: Deployment): Promise<readonly number[]> {
  await deployment.prepare("latency", 1);
  await deployment.close();
  await deployment.openProducer();
  await deployment.send();
  const from = await beginCold(deployment, "workers-0");
  await deployment.addWorker();
  const runs = await deployment.takeRuns(1);
  const trips = runs.map((run) => deployment.site.link.busyTrips(from, run.from));
  await deployment.close();
  return trips;
}

/** Returns the moment at which this process is new, and nothing else uses the link. */
async function beginCold(deployment: Deployment, host: "producer" | "workers-0"): Promise<number> {
  await deployment.close();
  await deployment.restart(host);
  deployment.moveAway();
  await deployment.rest(0);
  return monotonicMs();
}

function traffic(bytes: number): Measure {
  return async (deployment, workers) => {
    const { server } = deployment.site;
    const runTasks = async (count: number) => {
      await deployment.send({ durationsMs: Array(count).fill(50), everyMs: 100, bytes });
      await deployment.takeRuns(count);
    };
    await deployment.prepare("traffic", workers);
    // These open connections and prepare statements.
    await runTasks(WIRE_TASKS / 10);
    const before = server.bytes();
    await runTasks(WIRE_TASKS);
    return [(server.bytes() - before) / WIRE_TASKS / 1_000];
  };
}
