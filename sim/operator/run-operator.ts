/**
 * Runs a world whose operator ends tasks without their undos. Of four seeds, one is calm, one loses
 * all its workers and Beats for a while, one has the usual faults, and one has both.
 */
import { prefixRange } from "../../src/store/range.ts";
import { FAMILIES, familyOfKey } from "../../src/task/keys/families.ts";
import { isHeartbeatKey } from "../../src/task/keys/keyspace.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { NO_FAULTS } from "../network/faults.ts";
import { Network } from "../network/network.ts";
import type { WorldOptions } from "../restores/plan.ts";
import { Actor, type SimLife } from "../world/actor.ts";
import { Ledger } from "../world/ledger.ts";
import type { Role } from "../world/plan-data.ts";
import { aimFaults, planFaults } from "../world/random-faults.ts";
import { measuresOf, noteErrors, type Report } from "../world/run.ts";
import { Operator } from "./operator.ts";
import { OperatorCheck } from "./operator-check.ts";
import { Scene } from "./scene.ts";
import { REVIEW, tasksOf } from "./tasks.ts";

const CALLS_MS = 2_000;
/** Longer than the longest pause. */
const SETTLE_MS_MAX = 400_000;
const OPTIONS = {
  concurrency: 8,
  drain: 700,
  leaseTtl: 6_000,
  idle: false,
  statistics: false,
} as const;

/** Runs the world of a seed and returns its report. */
export async function runOperator(
  seed: number,
  options: WorldOptions = {},
): Promise<Omit<Report, "plan">> {
  if (options.restores) throw new Error("--operator has no restores. Omit --restores.");
  const scheduler = new Scheduler(chanceFor(seed, "order"), new Trace());
  const network = new Network(scheduler, seed);
  const scene = new Scene(network);
  const check = new OperatorCheck(scene);
  using _errors = noteErrors(scene);
  const program = (life: SimLife) => ({ tasks: tasksOf(life, check), opened: () => {} });
  const world = { seed, network, ledger: new Ledger(), program };
  const user = new Actor(world, "operator", { kind: "producer" });
  const workers = rolesOf(chanceFor(seed, "roles")).map(
    (role, at) => new Actor(world, `w${at}`, role),
  );
  const operator = new Operator(user, check, chanceFor(seed, "calls"));
  network.listen((batch) => {
    for (const id of check.step(batch)) operator.sees(id);
  });
  const actors = [user, ...workers];
  for (const actor of actors) actor.start();
  const hasFailed = () => scene.findings.length > 0;
  await scheduler.run(200, hasFailed);
  operator.plan(CALLS_MS);
  if (options.aimed) aimFaults(network, actors, seed, CALLS_MS);
  else if (seed % 2 === 1) planFaults(network, actors, chanceFor(seed, "faults"), CALLS_MS);
  if (seed % 4 >= 2) planAbsence(scene, workers, operator, chanceFor(seed, "absence"));
  await scheduler.run(scheduler.now + CALLS_MS, hasFailed);
  network.rates = NO_FAULTS;
  check.broken.clear();
  await finish(scene, user, workers);
  const { takes, ends, tasks } = check;
  const measures = await measuresOf(scheduler, network, scene.findings);
  return { ...measures, played: scene.played, tasks, takes, ends };
}

/** One or two workers, of which the first has the Beat. */
function rolesOf(chance: Chance): Role[] {
  return chance.pick([[true], [true], [true], [true, false]]).map((beat) => ({
    kind: "worker",
    beat,
    options: { ...OPTIONS, queues: ["default", REVIEW], awake: chance.pick([0, 0, 100]) },
  }));
}

/**
 * All workers stop or die, the operator ends tasks, and the workers return. That happens at a
 * random time, or before a worker can take the first hook of a child.
 */
function planAbsence(
  scene: Scene,
  workers: readonly Actor[],
  operator: Operator,
  chance: Chance,
): void {
  const { network } = scene;
  const { scheduler } = network;
  let hasBegun = false;
  const begin = async () => {
    if (hasBegun) return;
    hasBegun = true;
    if (chance.happens(0.6)) {
      const stopped = Promise.allSettled(workers.map((worker) => worker.stop()));
      // The stop of a worker that is killed meanwhile never ends.
      await Promise.race([stopped, new Promise<void>((late) => scheduler.after(1_000, late))]);
    }
    for (const worker of workers) worker.kill();
    network.count("no worker");
    scheduler.note("incident: no worker is left");
    operator.endSome();
    for (const worker of workers) scheduler.after(chance.between(400, 900), () => worker.start());
  };
  scheduler.after(chance.between(300, CALLS_MS - 500), begin);
  network.listen(() => {
    if (!hasBegun && scene.ids().some((id) => scene.isFailedChild(id))) scheduler.after(0, begin);
  });
}

/** Lets all tasks end, and removes them. */
async function finish(scene: Scene, user: Actor, workers: readonly Actor[]): Promise<void> {
  const resume = async () => {
    await user.app?.queues.resume(REVIEW);
    const paused = scene.open().filter((id) => scene.situationOf(id) === "paused");
    for (const id of paused) await user.app?.tasks.retry(id);
  };
  for (const id of await settle(scene, () => scene.open(), resume)) {
    scene.fail("I15", scene.ownerOf(id), `${id} does not end`);
  }
  const remove = async () => {
    // A late request may have enqueued or retried a task since.
    if (scene.open().length > 0) await resume();
    const roots = scene.ids().filter((id) => !scene.history.tasks.get(id)?.spec?.parent);
    // A worker whose watch has fallen silent deletes its signals when it stops.
    const hasOnlySignals = keysOfTasks(scene).every((key) => key.startsWith("signal/"));
    if (hasOnlySignals && scene.network.faults.has("watchSilent")) {
      return Promise.all(workers.map((worker) => worker.stop().then(() => worker.start())));
    }
    return Promise.all(roots.map((id) => user.app?.tasks.remove(id)));
  };
  for (const key of await settle(scene, () => keysOfTasks(scene), remove)) {
    scene.fail("I14", key, "it is left");
  }
}

/** Repeats `act` until nothing is `left`. Returns what stays, unless there is another finding. */
async function settle(
  scene: Scene,
  left: () => string[],
  act: () => Promise<unknown>,
): Promise<string[]> {
  const { scheduler } = scene.network;
  const hasFailed = () => scene.findings.length > 0;
  const until = scheduler.now + SETTLE_MS_MAX;
  for (
    let iteration = 0;
    !hasFailed() && left().length > 0 && scheduler.now < until;
    iteration += 1
  ) {
    if (iteration % 10 === 0) act().catch(() => {});
    await scheduler.run(scheduler.now + 200, hasFailed);
  }
  return hasFailed() ? [] : left();
}

/** The keys that must be gone once all tasks are, without a wait for any retention. */
function keysOfTasks({ network }: Scene): string[] {
  const keys = network.storage.range(prefixRange(""), {}).entries.map(({ key }) => key);
  return keys.filter((key) => {
    const family = familyOfKey(key);
    if (!family || isHeartbeatKey(key)) return false;
    // A shared entry goes with the one under `expire/`.
    if (family === "by" && key.includes("/#")) return false;
    if (["permit", "held", "signal"].includes(family)) return true;
    return ["task", "state", "tree", "mark"].includes(FAMILIES[family].removedBy);
  });
}
