/**
 * Runs a world with events, digests and pauses of task types. Odd seeds have faults, and every
 * third pair of seeds has a codec. Then the faults stop, the workflows are closed, and the notes of
 * callers and handlers are judged.
 */
import type { App } from "../../src/app/app.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { NO_FAULTS } from "../network/faults.ts";
import { Network } from "../network/network.ts";
import type { Invariant } from "../oracle/finding.ts";
import { Oracle } from "../oracle/oracle.ts";
import type { WorldOptions } from "../restores/plan.ts";
import { Actor, type SimLife } from "../world/actor.ts";
import { codecFor, decodedBatch, plainKeysIn } from "../world/codec.ts";
import { aroundFor } from "../world/handlers.ts";
import { Incidents } from "../world/incidents.ts";
import { Ledger } from "../world/ledger.ts";
import type { Role } from "../world/plan-data.ts";
import { aimFaults, planFaults } from "../world/random-faults.ts";
import { measuresOf, noteErrors, type Report } from "../world/run.ts";
import { EventCaller } from "./caller.ts";
import { checkDigests } from "./digest-check.ts";
import { checkEvents } from "./event-check.ts";
import type { Note } from "./notes.ts";
import { closeWorkflows, defineEventTasks, EVENTS_QUEUE } from "./tasks.ts";

/** By then the workers have published their definitions. */
const READY_MS = 1_000;
const CALLS_MS = 8_000;
const PACE_MS = 400;
const CALLS_PER_LIFE = 10_000;
const WAIT_MS_MAX = 600_000;
const CRASHES = 4;
const PAUSED_TYPES = ["listener", "receipt", "digest", "ordered"];
const PAUSES = 3;

/** Runs the world of a seed and returns its report. */
export async function runEvents(
  seed: number,
  options: WorldOptions = {},
): Promise<Omit<Report, "plan">> {
  const world = new EventWorld(seed);
  const { scheduler, network, oracle, operator, producers, workers, notes } = world;
  const { findings } = oracle;
  using _errors = noteErrors(world);
  const hasFailed = () => findings.length > 0;
  for (const each of [operator, ...workers]) each.start();
  await scheduler.run(READY_MS, hasFailed);

  for (const each of producers) each.start();
  const victims = [...producers, ...workers];
  world.hasFaults = options.aimed || seed % 2 === 1;
  if (options.aimed) aimFaults(network, victims, seed, CALLS_MS);
  else if (world.hasFaults) planFaults(network, victims, chanceFor(seed, "faults"), CALLS_MS);
  if (world.hasFaults) planCrashes(network, producers, chanceFor(seed, "crashes"));
  const pausing = pauseTypes(operator, chanceFor(seed, "pauses"));
  await scheduler.run(READY_MS + CALLS_MS, hasFailed);

  network.rates = NO_FAULTS;
  world.hasFaults = false;
  let isOver = false;
  void Promise.all([pausing, world.quiet()]).then(async () => {
    await finish(operator);
    isOver = true;
  });
  await scheduler.run(WAIT_MS_MAX, () => isOver || hasFailed());
  if (!isOver && !hasFailed()) world.fail("I15", oracle.open()[0] ?? "a call", "it does not end");

  // A wrong clock may make a list due at any time.
  const hasSkew = network.recorder.journal.faults.some(({ kind }) => kind === "skew");
  const judged = hasFailed()
    ? []
    : [checkEvents(notes), checkDigests(notes, hasSkew ? Infinity : 0)];
  findings.push(...judged.flatMap((each) => each.findings));
  const played = new Map(judged.flatMap(({ counts }) => Object.entries(counts)));
  const { takes } = oracle.attempts;
  const counts = { tasks: oracle.history.tasks.size, takes, ends: oracle.ends };
  return { ...(await measuresOf(scheduler, network, findings)), played, ...counts };
}

/** The processes, which no fault of a process hits in the case of the operator. */
class EventWorld {
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly oracle: Oracle;
  readonly notes: Note[] = [];
  readonly operator: Actor;
  readonly producers: readonly Actor[];
  readonly workers: readonly Actor[];
  hasFaults = false;
  readonly #seed: number;
  readonly #ledger = new Ledger();
  readonly #callers = new Map<SimLife["process"], EventCaller>();
  #isQuiet = false;

  constructor(seed: number) {
    this.#seed = seed;
    this.scheduler = new Scheduler(chanceFor(seed, "order"), new Trace());
    const network = new Network(this.scheduler, seed);
    this.network = network;
    network.recorder.journal.hasEvents = true;
    const ledger = this.#ledger;
    this.oracle = new Oracle(ledger);
    ledger.onRun = (run) => this.oracle.attempts.started(run);
    const hasCodec = Math.floor(seed / 2) % 3 === 1;
    network.listen((stored) => {
      for (const key of hasCodec ? plainKeysIn(stored) : []) this.fail("C1", key, "it is plain");
      this.oracle.step(hasCodec ? decodedBatch(stored) : stored, this.scheduler.now);
    });
    const codecOf = (life: SimLife) =>
      hasCodec ? codecFor(life, () => this.hasFaults) : undefined;
    const actor = (name: string, role: Role, calls = false) => {
      const program = (life: SimLife) => this.#program(life, calls);
      return new Actor({ seed, network, ledger, program, codecOf }, name, role);
    };
    this.operator = actor("operator", { kind: "producer" });
    this.producers = ["p1", "p2", "p3"].map((name) => actor(name, { kind: "producer" }, true));
    const options = { concurrency: 4, drain: "1s", leaseTtl: "6s", idle: false } as const;
    const worker: Role = {
      kind: "worker",
      options: { ...options, queues: [EVENTS_QUEUE] },
      beat: true,
    };
    this.workers = ["w1", "w2"].map((name) => actor(name, worker));
  }

  fail(invariant: Invariant, subject: string, what: string): void {
    this.oracle.findings.push({ invariant, revision: 0, subject, what });
  }

  /** Ends the calls, and resolves when each has returned or its process has died. */
  async quiet(): Promise<void> {
    this.#isQuiet = true;
    for (const [process, caller] of this.#callers) {
      void caller.quiet().then(() => this.#callers.delete(process));
    }
    while (this.#callers.keys().some(({ dead }) => !dead)) await this.operator.clock?.sleep(100);
  }

  #program({ clock, random: chance, process }: SimLife, calls: boolean) {
    const note = (entry: Note) => {
      this.notes.push(entry);
      this.scheduler.note(`${process.name} notes ${JSON.stringify(entry)}`);
    };
    const around = aroundFor(process.name, clock, this.#ledger);
    const tasks = defineEventTasks({ clock, chance, around, note });
    const broken = (what: string, error: unknown) => this.fail("I15", what, `it threw ${error}`);
    const opened = () => {
      if (!calls || this.#isQuiet) return;
      const firstCall = (this.#callers.size + 1) * CALLS_PER_LIFE;
      const pace = { seed: this.#seed, firstCall, paceMs: PACE_MS };
      this.#callers.set(process, new EventCaller({ tasks, clock, chance, note, broken, ...pace }));
    };
    return { tasks: tasks.tasks, opened };
  }
}

/** Kills producers shortly after a tick of their calls, so that a send is often under way. */
function planCrashes(network: Network, producers: readonly Actor[], chance: Chance): void {
  const victims = new Map(producers.map((each) => [each.name, each]));
  const incidents = new Incidents(network, victims, chance);
  for (let count = 0; count < CRASHES; count += 1) {
    const tick = PACE_MS * chance.below(CALLS_MS / PACE_MS) - (READY_MS % PACE_MS);
    const crash = { kind: "kill", actor: chance.pick(producers).name, ms: 100, at: 0 } as const;
    network.scheduler.after(tick + chance.between(0, 40), () => incidents.befall(crash));
  }
}

/** Pauses and resumes types in half of the worlds. The judge of promises checks the takes. */
async function pauseTypes({ app, clock }: Actor, chance: Chance): Promise<void> {
  if (!app || !clock || chance.happens(0.5)) return;
  for (let count = 0; count < PAUSES; count += 1) {
    const name = chance.pick(PAUSED_TYPES);
    await clock.sleep(PACE_MS * chance.below(4) - (clock.monotonic() % PACE_MS) + PACE_MS);
    await app.types.pause(name).catch(() => {});
    await clock.sleep(chance.pick([50, 1_000, 2_500]));
    await app.types.resume(name).catch(() => {});
  }
}

/** Resumes all types and closes all workflows, again and again, because a request may come late. */
async function finish(operator: Actor): Promise<void> {
  const app = operator.app as App;
  const round = async () => {
    for (const name of PAUSED_TYPES) await app.types.resume(name);
    return closeWorkflows(app);
  };
  while (!(await round().catch(() => false))) await operator.clock?.sleep(1_000);
}
