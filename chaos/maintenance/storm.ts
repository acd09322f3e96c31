/**
 * Maintenance that loses nothing must do no harm. Tasks without a retry policy arrive all the time,
 * and each worker runs one handler from the start to the end, while an operator restarts and
 * switches the servers. Every task must succeed, no handler may be aborted or run twice, and each
 * half of a transfer must be booked once. Only a transfer may be given back and replayed, because
 * the store's role cannot read its rows to prove that they have survived.
 */
import { type App, createApp } from "etask";
import { mapConcurrent } from "../../src/base/async/map-concurrent.ts";
import { systemClock } from "../../src/base/time/clock.ts";
import { insist } from "../targets/operator.ts";
import { Fleet } from "./fleet.ts";
import type { Site } from "./sites.ts";

/** The tasks that each worker has at any time, beside its long one. */
const LOAD = ["plain", "parent", "transfer", "transfer", "transfer"];
/** Time of ordinary work before each operation. */
const CALM_MS = 2_000;
/** A worker that has not finished a task by then is stuck. */
const RESUME_MS_MAX = 90_000;

/** Options of a run. */
export interface MaintenancePlan {
  readonly leaseTtl: string;
  say(line: string): void;
}

/** Returns what is wrong. */
export async function runMaintenance(site: Site, plan: MaintenancePlan): Promise<string[]> {
  await using app = await createApp({ store: site.routes[0].store, logger: false });
  await using fleet = new Fleet(plan.say);
  await Promise.all(site.routes.map((route) => fleet.add(route, plan.leaseTtl)));
  const producer = new Producer(app, site);
  await producer.enqueue("long");
  const stop = new AbortController();
  const operate = async () => {
    for (const { name, run } of site.operations) {
      await systemClock.sleep(CALM_MS);
      plan.say(name);
      const start = systemClock.monotonic();
      await run();
      const stuck = await findUnsuccessful(app, await producer.enqueue("plain"));
      if (stuck.length > 0) return stuck.map((what) => `After ${name}: ${what}`);
      plan.say(
        `  all workers resumed after ${Math.round((systemClock.monotonic() - start) / 1_000)} s`,
      );
    }
    return [];
  };
  const operating = operate().finally(() => stop.abort());
  const [stuck] = await Promise.all([operating, producer.keepBusy(stop.signal)]);
  fleet.endLongHandlers();
  const unsuccessful = await findUnsuccessful(app, producer.ids);
  plan.say(`${producer.ids.length} tasks, ${fleet.repeatedBookings} transactions interrupted`);
  const misbooked = await findMisbooked(site, producer.ids);
  const wrong = [...stuck, ...fleet.findings, ...unsuccessful, ...misbooked];
  // Otherwise the run has proved nothing about them.
  if (site.sql && fleet.repeatedBookings === 0) wrong.push("No transaction was repeated.");
  return wrong;
}

/** Gives every worker the same tasks, in its own queue. */
class Producer {
  readonly ids: string[] = [];
  readonly #app: App;
  readonly #queues: readonly string[];

  constructor(app: App, { routes }: Site) {
    this.#app = app;
    this.#queues = routes.map(({ name }) => name);
  }

  /** Gives each worker one task; returns their ids. */
  enqueue(type: string): Promise<string[]> {
    return Promise.all(this.#queues.map((queue) => this.#enqueueIn(queue, type)));
  }

  /** Replaces each task when it ends, so that an outage leaves no backlog to wait for. */
  async keepBusy(signal: AbortSignal): Promise<void> {
    const repeat = async (queue: string, type: string) => {
      while (!signal.aborted) {
        const handle = this.#app.tasks.handle(await this.#enqueueIn(queue, type));
        await handle.settle({ signal }).catch((error: unknown) => {
          if (!signal.aborted) throw error;
        });
      }
    };
    await Promise.all(this.#queues.flatMap((queue) => LOAD.map((type) => repeat(queue, type))));
  }

  async #enqueueIn(queue: string, type: string): Promise<string> {
    const id = `${type}-${queue}-${this.ids.length}`;
    this.ids.push(id);
    await insist(() => this.#app.tasks.enqueue(type, null, { id, queue }));
    return id;
  }
}

/** Waits until the tasks have ended, and describes those that have not succeeded. */
async function findUnsuccessful(app: App, ids: readonly string[]): Promise<string[]> {
  const signal = AbortSignal.timeout(RESUME_MS_MAX);
  await Promise.allSettled(ids.map((id) => app.tasks.handle(id).settle({ signal })));
  const check = async (id: string) => {
    const { state, reasons } = await insist(() => app.tasks.why(id));
    return state === "succeeded" ? [] : [`${id} is ${state}: ${reasons[0].text}`];
  };
  return (await mapConcurrent(ids, check)).flat();
}

async function findMisbooked(site: Site, ids: readonly string[]): Promise<string[]> {
  const moves = await site.sql?.("select transfer, half from moves order by half desc");
  if (!moves) return [];
  return ids
    .filter((id) => id.startsWith("transfer-"))
    .flatMap((id) => {
      const halves = moves.filter(({ transfer }) => transfer === id).map(({ half }) => half);
      return halves.join() === "debit,credit" ? [] : [`${id} has the bookings [${halves}].`];
    });
}
