/**
 * Runs a fleet: workers, agents and an operator with faults of every kind, then a time without
 * faults in which every task must end. Every fourth seed has no faults; half of these have only
 * plain tasks, and check the order of calls. In every fifth, nodes lose a program. In more than a
 * fifth, calls are long and one node fails them all.
 */
import { chanceFor } from "../engine/chance.ts";
import { NO_FAULTS } from "../network/faults.ts";
import { restoresOf, type WorldOptions } from "../restores/plan.ts";
import { Restores } from "../restores/restores.ts";
import { measuresOf, noteErrors, type Report } from "../world/run.ts";
import { checkRetries, FAILING_NODE, planFailingNode } from "./failing-node.ts";
import { planFaults } from "./faults.ts";
import { createFleet, type Fleet, runUntil } from "./fleet.ts";
import { planMissingProgram } from "./missing-program.ts";
import { Operator } from "./operator.ts";
import { checkOrder } from "./order-check.ts";
import { recover } from "./recovery.ts";
import { planScene, SCENE_NAMES, type SceneName } from "./scenes.ts";

/** The times at which the phases end. Late requests and long incidents last until the last one. */
const TASKS_MS = 25_000;
const FAULTS_MS = 30_000;
const COMMANDS_MS = 40_000;
const SETTLED_MS = 60_000;
/** The share of the seeds with faults that also have a scene. */
const SCENE_SHARE = 0.2;

/** A fleet in which nothing happens but one scene. */
export interface FleetPlan {
  readonly seed: number;
  readonly scene: SceneName | typeof FAILING_NODE;
}

/** Runs the fleet of a seed and returns its report. */
export async function runFleet(
  seed: number,
  options: WorldOptions = {},
): Promise<Omit<Report, "plan">> {
  const checksOrder = seed % 8 === 0 && !options.restores;
  const fleet = createFleet(seed, checksOrder ? [1] : [1, 2, 1_000]);
  const { scheduler, network, journal } = fleet;
  using _errors = noteErrors(journal);
  const operator = new Operator(fleet);
  if (options.restores) planRestores(fleet);
  start(fleet);
  if (checksOrder) checkOrder(journal);
  else if (seed % 5 === 3) planMissingProgram(fleet, FAULTS_MS);
  else if (seed % 5 === 2 || seed % 16 === 4) {
    planFailingNode(fleet, operator, SETTLED_MS);
    if (seed % 4 === 0 && !options.restores) checkRetries(fleet);
  }
  if (seed % 4 !== 0) {
    planFaults(fleet, TASKS_MS);
    const chance = chanceFor(seed, "scene");
    if (chance.happens(SCENE_SHARE)) planScene(fleet, operator, chance.pick(SCENE_NAMES));
  }
  if (checksOrder) scheduler.after(500, () => void operator.enqueueInOrder());
  else operator.plan(TASKS_MS, COMMANDS_MS);
  await runUntil(fleet, FAULTS_MS);
  scheduler.note("peace");
  network.rates = NO_FAULTS;
  await runUntil(fleet, SETTLED_MS - FAULTS_MS);
  await runUntil(fleet, (network.restores?.endsAt ?? 0) - scheduler.now);
  // A process that the last restore has killed may still be starting.
  await runUntil(fleet, SETTLED_MS, () => fleet.producer.app !== undefined);
  await recover(fleet, operator);
  await network.restores?.expectRescued(() => journal.findings.length > 0);
  return reportOf(fleet, operator);
}

/** Runs a plan and returns its report. */
export async function runFleetPlan({ seed, scene }: FleetPlan): Promise<Omit<Report, "plan">> {
  const fleet = createFleet(seed, scene === FAILING_NODE ? [1] : [1, 2, 1_000]);
  using _errors = noteErrors(fleet.journal);
  const operator = new Operator(fleet);
  start(fleet);
  if (scene === FAILING_NODE) {
    planFailingNode(fleet, operator, SETTLED_MS);
    checkRetries(fleet);
  } else planScene(fleet, operator, scene);
  await runUntil(fleet, FAULTS_MS);
  await recover(fleet, operator);
  return reportOf(fleet, operator);
}

/** Revisions never repeat, because agents compare fences. */
function planRestores({ seed, network, journal, workers, nodes, producer, cli }: Fleet): void {
  const victims = () => [...workers, ...nodes, producer, cli];
  const plan = restoresOf(seed, { from: 1_000, until: TASKS_MS, mayRepeat: false });
  journal.restores = new Restores(
    { seed, network, victims, fail: journal.fail.bind(journal) },
    plan,
  );
}

function start({ seed, scheduler, producer, cli, workers, nodes }: Fleet): void {
  const chance = chanceFor(seed, "starts");
  producer.start();
  cli.start();
  for (const each of [...workers, ...nodes]) {
    scheduler.after(chance.pick([0, 0, 0, 8_000]), () => each.start());
  }
}

async function reportOf(
  { scheduler, network, journal }: Fleet,
  { ids }: Operator,
): Promise<Omit<Report, "plan">> {
  return {
    ...(await measuresOf(scheduler, network, journal.findings)),
    tasks: ids.length,
    takes: journal.runs.length,
    ends: journal.history.tasks.size - journal.openTasks().length,
  };
}
