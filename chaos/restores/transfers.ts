/**
 * Runs transfers on two worker processes while the store goes back in time again and again. The
 * workers survive most restores. Every third one outlasts their leases, and at every fifth one they
 * are killed. In the end, every transfer must have succeeded with one debit and one credit, which
 * its result, its stored steps and the bank's table agree on.
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { type App, createApp } from "etask";
import { mapConcurrent } from "../../src/base/async/map-concurrent.ts";
import { systemClock } from "../../src/base/time/clock.ts";
import { fieldsIn } from "../../src/base/values/json.ts";
import { stepKey } from "../../src/task/keys/step-keys.ts";
import { insist } from "../targets/operator.ts";
import type { Site } from "./sites.ts";

const LOST_MS = 1_000;
const LONG_OUTAGE_MS = 7_000;
const ARRIVAL_MS = 40;
/** With its lease and the Beat's search, a lost task is back well within this time. */
const END_MS_MAX = 120_000;
const HALVES = ["debit", "credit"] as const;

/** The size of a run. */
export interface TransfersPlan {
  readonly transfers: number;
  readonly restores: number;
  say(line: string): void;
}

/** Returns what is wrong in the end. */
export async function runTransfers(site: Site, plan: TransfersPlan): Promise<string[]> {
  await site.sql?.("create table moves (transfer text, half text, receipt text)");
  await using app = await createApp({ store: site.url, logger: false });
  const ids = Array.from({ length: plan.transfers }, (_, n) => `transfer-${n}`);
  const enqueue = (id: string) => insist(() => app.tasks.enqueue("transfer", null, { id }));
  const arrive = async (some: readonly string[]) => {
    for (const id of some) await Promise.all([enqueue(id), systemClock.sleep(ARRIVAL_MS)]);
  };
  const exits: string[] = [];
  let workers = await startWorkers(site, exits);
  try {
    const each = Math.ceil(ids.length / plan.restores);
    for (let round = 1; round <= plan.restores; round += 1) {
      const some = ids.slice((round - 1) * each, round * each);
      const half = Math.ceil(some.length / 2);
      const [before, after] = [some.slice(0, half), some.slice(half)];
      await site.prepare?.();
      await arrive(before);
      await site.mark();
      const arriving = arrive(after);
      await systemClock.sleep(LOST_MS);
      const restarts = round % 5 === 0;
      if (restarts) await killAll(workers);
      await site.back(round % 3 === 0 ? LONG_OUTAGE_MS : 0);
      if (restarts) workers = await startWorkers(site, exits);
      await arriving;
      plan.say(`restore ${round} of ${plan.restores}`);
    }
    const exists = (id: string) => insist(() => app.tasks.get(id));
    const lost = (await mapConcurrent(ids, async (id) => ((await exists(id)) ? [] : [id]))).flat();
    plan.say(`${lost.length} enqueues were lost, and are repeated`);
    await mapConcurrent(lost, enqueue);
    const wrong = (await findWrong(app, site, ids)).concat(exits);
    // Otherwise the run has proved nothing.
    return lost.length > 0 ? wrong : [...wrong, "No restore has lost an enqueue."];
  } finally {
    await killAll(workers);
  }
}

async function findWrong(app: App, site: Site, ids: readonly string[]): Promise<string[]> {
  const signal = AbortSignal.timeout(END_MS_MAX);
  await Promise.allSettled(ids.map((id) => app.tasks.handle(id).settle({ signal })));
  const moves = await site.sql?.("select * from moves");
  const check = async (id: string) => {
    const { state, result } = (await app.tasks.get(id)) ?? {};
    if (state !== "succeeded") return [`${id} is ${state}`];
    const wrong: string[] = [];
    for (const half of HALVES) {
      const receipt = Object(result)[half];
      const step = await app.store.get(stepKey(id, half));
      const stored = step && fieldsIn(step.value).result;
      if (stored !== receipt) wrong.push(`${id} has used the ${half} ${receipt}, not ${stored}`);
      const rows = moves?.filter((row) => row.transfer === id && row.half === half);
      const booked = rows?.map((row) => row.receipt).join() ?? receipt;
      if (booked !== receipt) wrong.push(`${id} has the ${half} ${receipt}, the bank [${booked}]`);
    }
    return wrong;
  };
  return (await mapConcurrent(ids, check)).flat();
}

/** A worker that exits by itself is noted in `exits`. */
function startWorkers({ url }: Site, exits: string[]): Promise<ChildProcess[]> {
  const start = async () => {
    const worker = fork(new URL("worker.ts", import.meta.url), [url]);
    const [first] = await Promise.race([once(worker, "message"), once(worker, "exit")]);
    if (first !== "ready") throw new Error(`A worker has ended with code ${first}.`);
    worker.once("exit", (code) => {
      if (code !== null) exits.push(`A worker has ended with code ${code}.`);
    });
    return worker;
  };
  return Promise.all([start(), start()]);
}

async function killAll(workers: readonly ChildProcess[]): Promise<void> {
  const living = workers.filter(({ exitCode, signalCode }) => (exitCode ?? signalCode) === null);
  await Promise.all(living.map((worker) => worker.kill("SIGKILL") && once(worker, "exit")));
}
