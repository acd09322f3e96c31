/**
 * Runs a world with requests: calls and faults, then a time without faults in which everything must
 * end. At last the operator removes all tasks, and no key may be left.
 */
import { prefixRange } from "../../src/store/range.ts";
import { isHeartbeatKey } from "../../src/task/keys/keyspace.ts";
import { chanceFor } from "../engine/chance.ts";
import { NO_FAULTS } from "../network/faults.ts";
import type { Invariant } from "../oracle/finding.ts";
import { restoresOf, type WorldOptions } from "../restores/plan.ts";
import { Restores } from "../restores/restores.ts";
import { LASTING, measuresOf, noteErrors, type Report } from "../world/run.ts";
import { checkErased } from "./erase-check.ts";
import { nameOf } from "./journal.ts";
import { checkDeposits, checkOnce } from "./once-check.ts";
import { checkOrder } from "./order-check.ts";
import { checkTenants } from "./tenant-check.ts";
import { Users } from "./users.ts";
import { createWorld, planFaults, type World } from "./world.ts";

const CALLS_MS = 6_000;
const FAULTS_MS = 10_000;
const WAIT_MS_MAX = 400_000;
/**
 * What living processes keep, also a cancel's signal that a silent watch has withheld from its
 * worker, and shared entries that list tasks until their retention ends.
 */
const STAYING = ["beat/", "worker/", "full/", "hand/", "signal/", "expire/", "by/succeeded/"];
/** Timers, and the signals and claims that they remove, last for minutes. Few worlds wait. */
const SLOW_TO_GO = ["deadline/", "mail/", "bell/", "debounce/", "throttle/"];

/** Runs the world of a seed and returns its report. */
export async function runRequests(
  seed: number,
  options: WorldOptions = {},
): Promise<Omit<Report, "plan">> {
  const world = createWorld(seed, CALLS_MS);
  const { scheduler, network, journal } = world;
  using _errors = noteErrors(journal);
  for (const check of [checkOnce, checkTenants, checkOrder, checkErased]) check(journal, world);
  if (options.restores) planRestores(world);
  const users = new Users(world);
  const chance = chanceFor(seed, "starts");
  for (const each of [...world.producers, world.operator]) each.start();
  for (const each of world.workers) {
    scheduler.after(chance.pick([0, 0, CALLS_MS / 2, FAULTS_MS]), () => each.start());
  }
  if (seed % 2 === 1) planFaults(world, CALLS_MS);
  users.plan(CALLS_MS);
  await scheduler.run(FAULTS_MS, () => journal.findings.length > 0);
  if (journal.findings.length === 0) scheduler.note("peace");
  network.rates = NO_FAULTS;
  await network.restores?.expectRescued(() => journal.findings.length > 0);
  await finish(world, users);
  return {
    ...(await measuresOf(scheduler, network, journal.findings)),
    played: journal.played,
    tasks: journal.calls.length,
    takes: journal.takes,
    ends: journal.ends,
  };
}

/** Revisions never repeat, as on PostgreSQL. */
function planRestores({ seed, network, journal, producers, workers, operator }: World): void {
  const victims = () => [...producers, ...workers, operator];
  const plan = restoresOf(seed, { from: 200, until: CALLS_MS, mayRepeat: false });
  new Restores({ seed, network, victims, fail: journal.fail.bind(journal) }, plan);
}

async function finish(world: World, users: Users): Promise<void> {
  const { journal, operator, network, seed } = world;
  await expectNone(world, "I15", "it does not end", () => [
    ...users.unfinished,
    ...journal.waiting().map(nameOf),
    ...(world.database.hasRows ? ["a deposit"] : []),
    ...network.storage.range(prefixRange("refused/"), {}).entries.map(({ key }) => key),
    ...journal.openTasks(),
  ]);
  if (journal.findings.length === 0) checkDeposits(journal);
  const kept = [...LASTING, ...STAYING, ...(seed % 16 < 2 ? [] : SLOW_TO_GO)];
  await expectNone(world, "I14", "it is left", () => {
    // A late commit may create a task even now.
    const ids = users.unfinished.length > 0 ? [] : [...journal.history.tasks.keys()];
    for (const id of ids) {
      void users.run("a removal", operator, async ({ tasks }) => {
        await tasks.remove(id).catch(() => {});
      });
    }
    const keys = network.storage.range(prefixRange(""), {}).entries.map(({ key }) => key);
    return keys.filter((key) => !isHeartbeatKey(key) && !kept.some((each) => key.startsWith(each)));
  });
}

async function expectNone(world: World, invariant: Invariant, what: string, left: () => string[]) {
  const { scheduler, journal } = world;
  const end = scheduler.now + WAIT_MS_MAX;
  const hasFailed = () => journal.findings.length > 0;
  while (!hasFailed()) {
    const subjects = left();
    if (subjects.length === 0) return;
    if (scheduler.now < end) await scheduler.run(scheduler.now + 500, hasFailed);
    else for (const subject of subjects) journal.fail(invariant, subject, what);
  }
}
