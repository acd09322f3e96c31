/**
 * `npm run bench -- steady [--only etask-postgres,etask-etcd] [--minutes 15] [--distance 30]
 * [--base FOLDER]`: whether workers with a backlog are as fast and fair in the last minute as in
 * the first. `--distance` is the round trip to the store, in ms.
 *
 * The stores run at once, with a process for each worker. It prints a row for each minute, and
 * ends with code 1 unless all were steady. bench/README.md says what is measured.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { runMain, say } from "../scripts/setup.mjs";
import { readOptions } from "../test/support/program-options.ts";
import { SYSTEMS, type System } from "./cluster/systems.ts";
import { withBase } from "./peers/base.ts";
import { chosen } from "./peers/compare.ts";
import { nodeProgram } from "./peers/node-program.ts";
import { ProgramProcess } from "./peers/program-process.ts";
import { type RelayedServer, startRelayed } from "./relayed/servers.ts";
import { measureSideBySide } from "./relayed/side-by-side.ts";
import { MINUTES_HEAD, type Minute, minuteRow, whyUnsteady } from "./steady/minutes.ts";
import { STEADY, type SteadyCommands, type SteadyReplies } from "./steady/plan.ts";

const PROGRAM = fileURLToPath(new URL("./steady/program.ts", import.meta.url));
const NAMES = ["etask-postgres", "etask-etcd"];
const ANSWER_MS_MAX = 300_000;
/** The first minute begins this long after each worker has started a task. */
const WARM_UP_MS = 5_000;

type Host = ProgramProcess<SteadyCommands, SteadyReplies>;

const { values, number } = readOptions(import.meta.url, {
  only: { type: "string" },
  minutes: { type: "string", default: "15" },
  distance: { type: "string", default: "30" },
  base: { type: "string" },
});
const minutes = number("minutes", 1, 240);
const distanceMs = number("distance", 0, 400);
let hasHead = false;

/** Returns the verdict as a line. */
async function measureSteady(system: System, signal: AbortSignal): Promise<string> {
  const { name, title, checkout } = system;
  await using server = await startRelayed(name, distanceMs);
  const start = (): Host => new ProgramProcess(nodeProgram("etask", PROGRAM));
  const open = (host: Host) => host.ask("open", { url: server.url, checkout }, ANSWER_MS_MAX);
  const producer = start();
  const workers = Array.from({ length: 2 * STEADY.workersOfKind }, start);
  try {
    await open(producer);
    await producer.ask("fill", { minutes }, ANSWER_MS_MAX);
    await producer.end();
    const started = workers.map(async (host, index) => {
      await open(host);
      await host.ask("serve", { kind: index % 2 === 0 ? "plain" : "fair" }, ANSWER_MS_MAX);
    });
    await Promise.all(started);

    const reasons = whyUnsteady(await recordMinutes(title, counterOf(server, workers), signal));
    if (reasons.length === 0) return `${title}: steady`;
    process.exitCode = 1;
    return `${title}: not steady: ${reasons.join("; ")}`;
  } finally {
    await Promise.all([producer, ...workers].map((host) => host.end()));
  }
}

async function recordMinutes(title: string, count: () => Promise<Minute>, signal: AbortSignal) {
  await sleep(WARM_UP_MS, undefined, { signal });
  const startedAt = performance.now();
  await count();
  if (!hasHead) say(MINUTES_HEAD);
  hasHead = true;
  const all: Minute[] = [];
  for (let next = 1; next <= minutes; next += 1) {
    await sleep(startedAt + next * 60_000 - performance.now(), undefined, { signal });
    const minute = await count();
    all.push(minute);
    say(minuteRow(title, next, minute));
  }
  return all;
}

/** The function returns what has happened since its last call. */
function counterOf(server: RelayedServer, workers: readonly Host[]): () => Promise<Minute> {
  const starts = new Array<number>(STEADY.customers).fill(0);
  let countedBytes = 0;
  return async () => {
    const reports = await Promise.all(workers.map((host) => host.ask("report", {}, ANSWER_MS_MAX)));
    const customers = reports.flatMap((report) => report.customers);
    for (const customer of customers) starts[customer] = (starts[customer] ?? 0) + 1;
    const trafficBytes = (await server.count()).trafficBytes - countedBytes;
    countedBytes += trafficBytes;
    return {
      plainStarts: reports.reduce((sum, { plainStarts }) => sum + plainStarts, 0),
      fairStarts: customers.length,
      pauseMs: Math.max(...reports.map(({ pauseMs }) => pauseMs)),
      fewest: Math.min(...starts),
      most: Math.max(...starts),
      trafficBytes,
    };
  };
}

await runMain(async () => {
  const known = SYSTEMS.filter(({ name }) => NAMES.includes(name));
  const systems = withBase(chosen("only", values.only, known), values.base);
  say(["", ...(await measureSideBySide(systems, measureSteady))].join("\n"));
});
