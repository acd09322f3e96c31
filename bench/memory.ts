/**
 * `npm run bench -- memory [--only A,B] [--base FOLDER] [--seconds 600] [--rounds 5]`: the private
 * memory of a worker process, idle and at its highest in ten minutes at 50 tasks a second, with
 * Node's default heap and with a small young one, side by side with BullMQ, pg-boss and
 * graphile-worker. For etask it adds bursts of tasks and workflows: their highest memory, and what
 * the small heap costs in CPU time.
 *
 * It needs Linux, and starts and removes all else. bench/README.md says what is measured.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Refusal, runMain, say } from "../scripts/setup.mjs";
import { readOptions } from "../test/support/program-options.ts";
import { arrivalsOf, PLAIN } from "./cluster/loads.ts";
import { measureBursts } from "./memory/bursts.ts";
import { HEAPS, MeasuredWorker } from "./memory/measured-worker.ts";
import { ENTRANTS } from "./ordinary/contenders.ts";
import { withBase } from "./peers/base.ts";
import { chosen, versionsOf } from "./peers/compare.ts";
import { describeMachine } from "./peers/machine.ts";
import { ensurePeers } from "./peers/packages/import-peer.ts";
import { row, setupOf, shown } from "./peers/report/markdown.ts";
import { clearPostgres } from "./peers/servers/postgres.ts";

const RATE = 50;
/** Long, because the pause between two slices lowers the rate. */
const SLICE_SECONDS = 30;
/** V8 returns the garbage of a start to the system after some seconds. */
const IDLE_MS = 30_000;

const { values, number } = readOptions(import.meta.url, {
  only: { type: "string", default: "etask-postgres,bullmq-postgres,graphile-tuned,pg-boss" },
  base: { type: "string" },
  seconds: { type: "string", default: "600" },
  rounds: { type: "string", default: "5" },
});

await runMain(async () => {
  const queues = ENTRANTS.filter(({ name }) => name !== "dbos" && name !== "bullmq-layer");
  const contenders = withBase(chosen("only", values.only, queues), values.base);
  const seconds = number("seconds", SLICE_SECONDS, 3_600);
  const rounds = number("rounds", 0, 100);
  for (const contender of contenders) {
    const missing = await contender.missing();
    if (missing !== undefined) throw new Refusal(`${contender.name}: ${missing}`);
  }
  await ensurePeers();
  const ended = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    process.once(signal, () => ended.abort(new Refusal("The run was ended.")));
  }
  const setup = { machine: await describeMachine(), versions: await versionsOf(contenders) };
  say(setupOf(setup).join("\n"));

  const workers: MeasuredWorker[] = [];
  try {
    for (const contender of contenders) {
      const heaps = contender.checkout === undefined ? HEAPS : HEAPS.slice(0, 1);
      for (const heap of heaps) workers.push(await MeasuredWorker.open(contender, heap));
    }
    for (const worker of workers) await worker.start();
    say(await measureSteady(workers, seconds, ended.signal));
    for (const contender of contenders.filter(({ name }) => name.startsWith("etask-"))) {
      const [usual, small] = workers.filter((worker) => worker.contender === contender);
      if (usual && small && rounds > 0)
        say(await measureBursts(usual, small, rounds, ended.signal));
    }
  } finally {
    await Promise.all(workers.map((worker) => worker[Symbol.asyncDispose]()));
    await clearPostgres();
  }
});

/** Lets all workers idle, then gives all the same arrivals at once. Returns the table. */
async function measureSteady(
  workers: readonly MeasuredWorker[],
  seconds: number,
  signal: AbortSignal,
): Promise<string> {
  await sleep(IDLE_MS, undefined, { signal }).catch(() => signal.throwIfAborted());
  const idle = workers.map((worker) => worker.privateMiB());
  const startedAt = performance.now();
  const slices: (readonly number[])[] = [];
  let sent = 0;
  while (slices.length * SLICE_SECONDS < seconds) {
    signal.throwIfAborted();
    const atMs = arrivalsOf(PLAIN, RATE, SLICE_SECONDS, slices.length + 1).map((each) => each.atMs);
    const cpuMs = await Promise.all(workers.map((worker) => worker.runArrivals(atMs)));
    slices.push(cpuMs.map((ms) => ms / atMs.length));
    sent += atMs.length;
  }
  const tookSeconds = (performance.now() - startedAt) / 1_000;
  const late = slices.slice(Math.floor(slices.length / 2));
  const rows = workers.map((worker, index) => {
    const cpuMs = late.reduce((sum, slice) => sum + Number(slice[index]), 0) / late.length;
    const mib = [idle[index], worker.highestPrivateMiB(), worker.highestResidentMiB()];
    return [worker.contender.title, worker.heap.name, ...mib.map(String), shown(cpuMs)];
  });
  const head = ["", "heap", "idle [MiB]", "highest [MiB]", "with files [MiB]", "CPU [ms/task]"];
  const table = [head, ["---", "---", "---:", "---:", "---:", "---:"], ...rows].map(row).join("\n");
  // Each slice waits for the slowest worker, so a machine that cannot keep up lowers the rate.
  const load = `${shown(sent)} tasks in ${shown(tookSeconds)} s, ${shown(sent / tookSeconds)} a second`;
  return `Each worker ran ${load}.\n\n${table}\n`;
}
