/**
 * Runs a world whose workflows have two versions. Its workers change between these one by one, in
 * both directions. Odd seeds have faults of the store and of processes. In every third seed, an
 * operator accepts the code of paused workflows.
 */
import { type Chance, chanceFor } from "../engine/chance.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { NO_FAULTS } from "../network/faults.ts";
import { Network } from "../network/network.ts";
import { restoresOf, type WorldOptions } from "../restores/plan.ts";
import { Restores } from "../restores/restores.ts";
import { Actor, type SimLife } from "../world/actor.ts";
import { Ledger } from "../world/ledger.ts";
import { aimFaults, planFaults } from "../world/random-faults.ts";
import { measuresOf, noteErrors, type Report } from "../world/run.ts";
import { type Version, type Versioned, versionedOf } from "./changes.ts";
import { DeployCheck } from "./deploy-check.ts";
import { Mailers } from "./mailers.ts";
import { Outside } from "./outside.ts";
import { blockText, stepsOf } from "./program.ts";
import { GO, tasksOf } from "./tasks.ts";
import { themed } from "./themes.ts";

const ORDERS_PER_TYPE = 2;
const ORDERS_MS = 3_000;
const DEPLOYS_MS = 6_000;
const OPERATOR_MS = 700;
/** Longer than a replay waits for a handler's own I/O. */
const SLOW_READ_MS = 1_500;
/** The read of a map's tasks from the first one on. */
const MAP_READ = /^read task\/.*\.00000$/;
/** Longer than the longest pause. */
const SETTLE_MS_MAX = 400_000;
/** Longer than any wait, and the first delays of a pause. */
const HOLD_MS = 8_000;
/** A workflow may need one version to go on, and then the other for its undos. */
const LAST_DEPLOYS = [1, 0, 1] as const;

/** A worker whose code can be replaced. */
interface Host {
  readonly actor: Actor;
  deploy(version: Version): void;
}

function typesOf(seed: number): Versioned[] {
  const chance = chanceFor(seed, "programs");
  return ["a", "b", "c"].map((name) => {
    const isPlain = chance.happens(0.6);
    const plain = versionedOf(name, chance);
    return isPlain ? plain : themed(plain, chanceFor(seed, `theme ${name}`));
  });
}

/** Both versions of each workflow of a seed, as lines. */
export function versionsText(seed: number): string[] {
  return typesOf(seed).flatMap(({ name, versions }) =>
    versions.map((block, at) => `${name}, ${at}: ${blockText(block)}`),
  );
}

/** Runs the world of a seed and returns its report. `types` replace its random workflows. */
export async function runDeploys(
  seed: number,
  options: WorldOptions & { readonly types?: readonly Versioned[] } = {},
): Promise<Omit<Report, "plan">> {
  const scheduler = new Scheduler(chanceFor(seed, "order"), new Trace());
  const network = new Network(scheduler, seed);
  const check = new DeployCheck(network, new Outside(chanceFor(seed, "queries")));
  using _errors = noteErrors(check, { warns: (id, step) => check.warns(id, step) });
  network.listen((batch) => check.step(batch));
  const { types = typesOf(seed) } = options;
  const hasMailers = seed % 5 === 2 && !options.types && !options.restores;
  const mailers = hasMailers ? new Mailers(network, check, DEPLOYS_MS) : undefined;
  const scene = { seed, network, types, check };
  const hosts = ["w1", "w2"].map((name) => createHost(name, scene, mailers));
  const program = () => ({ tasks: [], opened: () => {} });
  const shared = { seed, network, ledger: new Ledger(), program };
  const user = new Actor(shared, "user", { kind: "beat" });
  const actors = [user, ...hosts.map(({ actor }) => actor)];
  if (options.restores) {
    const world = { seed, network, victims: () => actors, fail: check.fail.bind(check) };
    new Restores(world, restoresOf(seed, { from: 1_000, until: DEPLOYS_MS, mayRepeat: false }));
  }
  for (const actor of actors) actor.start();
  const hasFailed = () => check.findings.length > 0;
  // The workers publish their definitions first.
  await scheduler.run(200, hasFailed);
  if (options.aimed) aimFaults(network, actors, seed, DEPLOYS_MS);
  else if (seed % 2 === 1) planFaults(network, actors, chanceFor(seed, "faults"), DEPLOYS_MS);
  planOrders(user, { seed, network, types, check });
  mailers?.plan(user, seed);
  if (seed % 2 === 1) mailers?.planCrashes(actors.slice(1), seed);
  if (seed % 3 === 0) planOperator(user, { seed, network, types, check });
  delayMapReads(network, chanceFor(seed, "reads"));
  planDeploys(scheduler, hosts, chanceFor(seed, "deploys"));
  await scheduler.run(scheduler.now + DEPLOYS_MS, hasFailed);
  network.rates = NO_FAULTS;
  await network.restores?.expectRescued(hasFailed);
  for (const [at, version] of LAST_DEPLOYS.entries()) {
    check.areThrowsFixed = at === LAST_DEPLOYS.length - 1;
    const until = scheduler.now + SETTLE_MS_MAX;
    while (!hasFailed() && !check.isSettledUnder(version) && scheduler.now < until) {
      for (const host of hosts) host.deploy(version);
      await scheduler.run(scheduler.now + 250, hasFailed);
    }
    // The waits of paused workflows run out.
    if (at === 0 && check.open().length > 0)
      await scheduler.run(scheduler.now + HOLD_MS, hasFailed);
  }
  const stuck = check.open().filter((id) => !check.needsBothVersions(id));
  if (!hasFailed()) for (const id of stuck) check.fail("I15", id, "no version ends it");
  const { findings, takes, ends, played } = check;
  const tasks = types.length * ORDERS_PER_TYPE;
  return { ...(await measuresOf(scheduler, network, findings)), played, tasks, takes, ends };
}

interface Scene {
  readonly seed: number;
  readonly network: Network;
  readonly types: readonly Versioned[];
  readonly check: DeployCheck;
}

function createHost(name: string, { seed, network, types, check }: Scene, mailers?: Mailers): Host {
  let version: Version = 0;
  // Restarts cause most of a world's events, so most workers change their code between two calls.
  // But only a restart changes a handler's text, which matters to waits.
  const hasLongWaits = types.some(({ versions }) =>
    stepsOf(versions[0]).some(({ ms }) => ms > 2_000),
  );
  const restarts = chanceFor(seed, "restarts").happens(hasLongWaits ? 0.7 : 0.25);
  const awake = chanceFor(seed, `${name} options`).pick([0, 0, 100, restarts ? 1_500 : 0]);
  const options = {
    concurrency: 4,
    drain: 300,
    leaseTtl: 6_000,
    awake,
    idle: false,
    statistics: false,
  } as const;
  const program = ({ clock }: SimLife) => {
    const first = version;
    const versionNow = () => (restarts ? first : version);
    const own = tasksOf(types, restarts ? first : versionNow, clock, check);
    return { tasks: [...own, ...(mailers?.tasksOf(versionNow) ?? [])], opened: () => {} };
  };
  const world = { seed, network, ledger: new Ledger(), program };
  const actor = new Actor(world, name, {
    kind: "worker",
    beat: false,
    get options() {
      return { ...options, release: restarts ? `v${version}` : "any" };
    },
  });
  const restart = () => {
    actor.kill();
    actor.start();
  };
  const deploy = (next: Version) => {
    if (next === version) return;
    version = next;
    network.count(next === 1 ? "deploy" : "rollback");
    network.recorder.fault("deploy", 0);
    if (restarts) actor.stop().then(() => actor.start(), restart);
  };
  return { actor, deploy };
}

function planOrders(user: Actor, { seed, network: { scheduler }, types, check }: Scene): void {
  const chance = chanceFor(seed, "orders");
  const signals = chanceFor(seed, "signals");
  const deletions = chanceFor(seed, "deletions");
  for (const { name } of types) {
    for (let count = 0; count < ORDERS_PER_TYPE; count += 1) {
      const id = `${name}${count}`;
      const at = chance.between(0, ORDERS_MS);
      scheduler.after(at, () => user.app?.tasks.enqueue(name, null, { id }).catch(() => {}));
      const signal = () => user.app?.tasks.signal(id, GO, 1).catch(() => {});
      if (signals.happens(0.6)) {
        check.outside.signalled.add(id);
        scheduler.after(at + signals.between(0, ORDERS_MS), signal);
      }
      if (deletions.happens(0.8))
        scheduler.after(at + deletions.between(300, ORDERS_MS), () =>
          check.outside.deleted.add(id),
        );
      if (!chance.happens(0.2)) continue;
      scheduler.after(at + chance.between(0, DEPLOYS_MS - ORDERS_MS), () => {
        check.cancels(id);
        user.app?.tasks.cancel(id).catch(() => {});
      });
    }
  }
}

function delayMapReads(network: Network, chance: Chance): void {
  network.extraMs = (what) => {
    if (!MAP_READ.test(what) || !chance.happens(0.03)) return 0;
    network.count("slow read of a map");
    network.recorder.fault("slow", SLOW_READ_MS);
    return SLOW_READ_MS;
  };
}

/** Accepts every divergence that a dry run shows. None may come twice (D7). */
function planOperator(user: Actor, { network: { scheduler, restores }, check }: Scene): void {
  const accepted = new Set<string>();
  const acceptAll = async () => {
    const tasks = user.app?.tasks;
    const plan = await tasks?.retryMany({ acceptCode: true, dryRun: true });
    for (const { id, ...ifDivergence } of plan?.divergences ?? []) {
      const what = `${ifDivergence.requested ?? "a return"} for ${ifDivergence.recorded}`;
      check.accepts(id, ifDivergence);
      await tasks?.retry(id, { acceptCode: true, ifDivergence });
      if (accepted.has(id + what) && !restores) check.acceptedAgain(id, ifDivergence, what);
      accepted.add(id + what);
    }
  };
  const next = () => {
    if (scheduler.now > 3 * DEPLOYS_MS) return;
    scheduler.after(OPERATOR_MS, () => acceptAll().then(next, next));
  };
  next();
}

/** Each worker gets the new version, and half of them lose it again. */
function planDeploys(scheduler: Scheduler, hosts: readonly Host[], chance: Chance): void {
  for (const host of hosts) {
    const at = chance.between(0, ORDERS_MS);
    scheduler.after(at, () => host.deploy(1));
    if (chance.happens(0.5)) scheduler.after(chance.between(at, DEPLOYS_MS), () => host.deploy(0));
  }
}
