/**
 * Runs a world in which `unique.replace`, hooks, `again` and `signalOrStart` meet on the same
 * tasks. The oracle and the checks of hooks and of `replace` see each revision. Then the faults
 * stop, and every task must end.
 */
import { chanceFor } from "../engine/chance.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { HookCheck } from "../hooks/hook-check.ts";
import { NO_FAULTS } from "../network/faults.ts";
import { Network } from "../network/network.ts";
import type { Finding, Invariant } from "../oracle/finding.ts";
import { Oracle } from "../oracle/oracle.ts";
import { restoresOf, type WorldOptions } from "../restores/plan.ts";
import { Restores } from "../restores/restores.ts";
import { awaitingRestart } from "../sagas/restarts.ts";
import { Actor, type SimLife } from "../world/actor.ts";
import { Ledger } from "../world/ledger.ts";
import type { Role } from "../world/plan-data.ts";
import { aimFaults, planFaults, rivalsCalling } from "../world/random-faults.ts";
import { measuresOf, noteErrors, type Report } from "../world/run.ts";
import { CALLS_MS, planCalls } from "./calls.ts";
import { ReplaceCheck } from "./replace-check.ts";
import { postTasks } from "./tasks.ts";
import { WorkCheck } from "./work-check.ts";

/** By then the workers have published their definitions. */
const READY_MS = 1_000;
const WAIT_MS_MAX = 600_000;
/** When the operator steps in: during the grace of the cancel, after it, or after all slow work. */
const RELEASES_MS = [8_000, 16_000, 22_000, 22_000];
const WORKER: Role = {
  kind: "worker",
  options: { concurrency: 5, drain: "1s", leaseTtl: "6s", idle: false },
  beat: true,
};

/** Runs the world of a seed and returns its report. Odd seeds have faults. */
export async function runReplace(
  seed: number,
  options: WorldOptions = {},
): Promise<Omit<Report, "plan">> {
  const scheduler = new Scheduler(chanceFor(seed, "order"), new Trace());
  const network = new Network(scheduler, seed);
  const ledger = new Ledger();
  const { oracle, hooks, replacing, works, hasFailed } = checksOf(network, ledger);
  const findings: Finding[] = oracle.findings;
  const fail = (invariant: Invariant, subject: string, what: string) =>
    void findings.push({ invariant, revision: 0, subject, what });
  using _errors = noteErrors({ fail });
  const program = (life: SimLife) => ({ tasks: postTasks(life, ledger, works), opened: () => {} });
  const actor = (name: string, role: Role) =>
    new Actor({ seed, network, ledger, program }, name, role);
  const producers = ["p1", "p2"].map((name) => actor(name, { kind: "producer" }));
  const actors = [...producers, actor("w1", WORKER), actor("w2", WORKER)];
  if (options.restores) {
    const world = { seed, network, victims: () => actors, fail };
    const plan = restoresOf(seed, { from: READY_MS, until: CALLS_MS, mayRepeat: true });
    const { links } = new Restores(world, plan);
    ledger.linkOf = (process) => links.get(process);
  }
  for (const each of actors) each.start();
  await scheduler.run(READY_MS, hasFailed);
  const rival = planCalls(seed, scheduler, producers);
  if (options.aimed)
    aimFaults(network, actors, seed, CALLS_MS, rivalsCalling(network, seed, rival));
  else if (seed % 2 === 1) planFaults(network, actors, chanceFor(seed, "faults"), CALLS_MS);
  await scheduler.run(READY_MS + CALLS_MS + 2_000, hasFailed);
  network.rates = NO_FAULTS;
  await network.restores?.expectRescued(hasFailed);
  const open = () => [...oracle.open(), ...awaitingRestart(network.storage, oracle.history.tasks)];
  const releaseAt = chanceFor(seed, "operator").pick(RELEASES_MS);
  while (!hasFailed() && open().length > 0 && scheduler.now < WAIT_MS_MAX) {
    if (scheduler.now >= releaseAt) release(works, producers);
    await scheduler.run(scheduler.now + 500, hasFailed);
  }
  if (!hasFailed()) for (const id of open()) fail("I15", id, "it does not end");
  oracle.collect();
  const played = new Map([...replacing.played, ["hook", hooks.hooks.size]]);
  played.set("released", works.released.size);
  const counts = { tasks: ledger.runsOf.size, takes: oracle.attempts.takes, ends: oracle.ends };
  return { ...(await measuresOf(scheduler, network, findings)), played, ...counts };
}

/** The operator cancels each task whose work goes on, once, also if it has ended or is gone. */
function release(works: WorkCheck, producers: readonly Actor[]): void {
  const app = producers.find((each) => each.app)?.app;
  for (const id of works.working()) {
    if (!app || works.released.has(id)) continue;
    works.released.add(id);
    app.tasks.cancel(id, { undo: false }).catch(() => works.released.delete(id));
  }
}

/** Connects all checks to a world. `hasFailed` collects their findings in those of the oracle. */
function checksOf(network: Network, ledger: Ledger) {
  const oracle = new Oracle(ledger);
  const hooks = new HookCheck();
  const replacing = new ReplaceCheck(oracle.history);
  const works = new WorkCheck(oracle.history, ledger);
  network.listen((batch) => {
    const at = network.scheduler.now;
    const steps = oracle.step(batch, at);
    hooks.step(batch);
    works.step(steps);
    replacing.step(batch, steps, EPOCH_MS + at);
  });
  ledger.onRun = (run) => {
    oracle.attempts.started(run);
    oracle.limits.started(run);
    if (!ledger.isKept(run.id, run.fence)) return;
    replacing.started(run.id);
    works.started(run);
  };
  const hasFailed = () => {
    for (const { findings } of [hooks, replacing, works]) {
      if (findings.length > 0) oracle.findings.push(...findings.splice(0));
    }
    return oracle.findings.length > 0;
  };
  return { oracle, hooks, replacing, works, hasFailed };
}
