/**
 * `npm run bench -- memory [--only A,B] [--seconds 240] [--rounds 5]`: the resident memory of a
 * worker process, idle and after minutes at 50 tasks a second, with Node's default heap and with a
 * small one, side by side with BullMQ, pg-boss and graphile-worker. For etask it adds bursts of
 * tasks and workflows: their peak, and what the small heap costs in CPU time.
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
import { chosen, versionsOf } from "./peers/compare.ts";
import { describeMachine } from "./peers/machine.ts";
import { ensurePeers } from "./peers/packages/import-peer.ts";
import { row, setupOf, shown } from "./peers/report/markdown.ts";
import { clearPostgres } from "./peers/servers/postgres.ts";

const RATE = 50;
const SLICE_SECONDS = 5;
/** V8 returns the garbage of a start to the system after some seconds. */
const IDLE_MS = 30_000;

const { values, number } = readOptions(import.meta.url, {
  only: { type: "string", default: "etask-postgres,bullmq-postgres,graphile-tuned,pg-boss" },
  seconds: { type: "string", default: "240" },
  rounds: { type: "string", default: "5" },
});

await runMain(async () => {
  const queues = ENTRANTS.filter(({ name }) => name !== "dbos" && name !== "bullmq-layer");
  const contenders = chosen("only", values.only, queues);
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
      for (const heap of HEAPS) workers.push(await MeasuredWorker.open(contender, heap));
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
  const idle = workers.map((worker) => worker.residentMiB());
  const slices: (readonly { readonly mib: number; readonly cpuMs: number }[])[] = [];
  while (slices.length * SLICE_SECONDS < seconds) {
    signal.throwIfAborted();
    const atMs = arrivalsOf(PLAIN, RATE, SLICE_SECONDS, slices.length + 1).map((each) => each.atMs);
    const measure = async (worker: MeasuredWorker) => {
      const cpuMs = (await worker.runArrivals(atMs)) / atMs.length;
      return { cpuMs, mib: worker.residentMiB() };
    };
    slices.push(await Promise.all(workers.map(measure)));
  }
  const late = slices.slice(Math.floor(slices.length / 2));
  const rows = workers.map(({ contender, heap }, index) => {
    const own = late.flatMap((slice) => slice[index] ?? []);
    const busy = Math.max(...own.map(({ mib }) => mib));
    const cpuMs = own.reduce((sum, slice) => sum + slice.cpuMs, 0) / own.length;
    return [contender.title, heap.name, String(idle[index]), String(busy), shown(cpuMs)];
  });
  const head = ["", "heap", "idle [MiB]", `at ${RATE} tasks a second [MiB]`, "CPU [ms/task]"];
  return `${[head, ["---", "---", "---:", "---:", "---:"], ...rows].map(row).join("\n")}\n`;
}
