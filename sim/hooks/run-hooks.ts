/**
 * Runs a world whose tasks fail in many ways and have hooks, while users retry, resolve and cancel
 * them, and workflows start over or are replaced. Odd seeds have faults
 * of the store and of processes.
 */

import type { App } from "../../src/app/app.ts";
import type { BaseTask } from "../../src/task/define/task.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { NO_FAULTS } from "../network/faults.ts";
import { Network } from "../network/network.ts";
import { restoresOf, type WorldOptions } from "../restores/plan.ts";
import { Restores } from "../restores/restores.ts";
import { Actor, type SimLife } from "../world/actor.ts";
import { Ledger } from "../world/ledger.ts";
import type { Role } from "../world/plan-data.ts";
import { aimFaults, planFaults, rivalsCalling } from "../world/random-faults.ts";
import { measuresOf, noteErrors, type Report } from "../world/run.ts";
import { HookCheck } from "./hook-check.ts";
import { ORDERED, tasksOf } from "./tasks.ts";

const CALLS_MS = 8_000;
const WAIT_MS_MAX = 600_000;
const IDS = ["t0", "t1", "t2", "t3", "t4", "t5"];
const OPTIONS = [
  {},
  {},
  { atMostOnce: true },
  { totalTimeout: "1s" },
  { in: "900ms", expiresIn: "1s" },
] as const;
const RETRIES = [{}, { from: "order" }, { input: 1 }] as const;
const WORKER: Role = {
  kind: "worker",
  options: { concurrency: 2, drain: "1s", leaseTtl: "6s", idle: false },
  beat: true,
};

/** Runs the world of a seed and returns its report. */
export async function runHooks(
  seed: number,
  options: WorldOptions = {},
): Promise<Omit<Report, "plan">> {
  const scheduler = new Scheduler(chanceFor(seed, "order"), new Trace());
  const network = new Network(scheduler, seed);
  const check = new HookCheck();
  using _errors = noteErrors(check);
  network.listen((batch) => check.step(batch));
  let customer: BaseTask;
  const actor = (name: string, role: Role) => {
    const program = (life: SimLife) => {
      const tasks = name === "untyped" ? [] : tasksOf(life, check);
      if (name === "typed") customer = tasks.find((task) => task.name === "customer") as BaseTask;
      return { tasks, opened: () => {} };
    };
    return new Actor({ seed, network, ledger: new Ledger(), program }, name, role);
  };
  const users = ["typed", "untyped"].map((name) => actor(name, { kind: "producer" }));
  const actors = [...users, actor("w1", WORKER), actor("w2", WORKER)];
  if (options.restores) {
    const world = { seed, network, victims: () => actors, fail: check.fail.bind(check) };
    new Restores(world, restoresOf(seed, { from: 1_000, until: CALLS_MS, mayRepeat: true }));
  }
  for (const each of actors) each.start();
  const hasFailed = () => check.findings.length > 0;
  // The workers publish their definitions first.
  await scheduler.run(1_000, hasFailed);
  const rival = (id: string, chance: Chance) => {
    const { app } = chance.pick(users);
    if (app && IDS.includes(id)) call(app, customer, id, chance).catch(() => {});
  };
  if (options.aimed)
    aimFaults(network, actors, seed, CALLS_MS, rivalsCalling(network, seed, rival));
  else if (seed % 2 === 1) planFaults(network, actors, chanceFor(seed, "faults"), CALLS_MS);
  const chance = chanceFor(seed, "calls");
  for (let count = 0; count < 120; count += 1) {
    scheduler.after(chance.between(0, CALLS_MS), () => {
      const { app } = chance.pick(users);
      if (app) call(app, customer, chance.pick(IDS), chance).catch(() => {});
    });
  }
  await scheduler.run(2 * CALLS_MS, hasFailed);
  network.rates = NO_FAULTS;
  await network.restores?.expectRescued(hasFailed);
  while (!hasFailed() && check.open().length > 0 && scheduler.now < WAIT_MS_MAX) {
    await scheduler.run(scheduler.now + 1_000, hasFailed);
  }
  if (!hasFailed()) for (const id of check.open()) check.fail("I15", id, "it does not end");
  const { findings, takes, ends, hooks } = check;
  const played = new Map([["hook", hooks.size]]);
  return {
    ...(await measuresOf(scheduler, network, findings)),
    played,
    tasks: IDS.length,
    takes,
    ends,
  };
}

/** `customer` is the definition of the producer that has one. */
function call({ tasks }: App, customer: BaseTask, id: string, chance: Chance): Promise<unknown> {
  const options = { id, ...chance.pick(OPTIONS) };
  return chance.pick<() => Promise<unknown>>([
    () => tasks.enqueue("job", id, options),
    () => tasks.enqueue("flow", id, options),
    () => tasks.retry(id),
    () => tasks.retry(id, { force: true }),
    () => tasks.retryMany({ state: ["failed", "cancelled"], name: "etask.onFailed.job" }),
    () => tasks.resolve(chance.pick([id, `${id}/job`]), { result: null, force: true }),
    () => tasks.cancel(id),
    () => tasks.enqueue("healer", id, options),
    () => tasks.enqueue("loop", 0, { id: "loop" }),
    () => customer.signalOrStart(null, ORDERED, null, { id: "customer" }),
    () => tasks.retry(chance.pick(["loop", "customer"]), { ...chance.pick(RETRIES), force: true }),
    () => tasks.cancel(chance.pick(["loop", "customer"])),
    () => tasks.enqueue("sync", null, { unique: { key: "shop", replace: true } }),
  ])();
}
