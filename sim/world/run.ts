/**
 * Runs a plan: first all acts with their faults; then a time without faults, in which every
 * accepted task must end; finally, when retention is over, nothing may be left.
 */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { isEtaskError } from "../../src/base/errors.ts";
import type { Events } from "../../src/base/events/event-payloads.ts";
import { put } from "../../src/store/part.ts";
import { prefixRange } from "../../src/store/range.ts";
import { COMPACTION_KEY } from "../../src/task/keys/diagnosis-keys.ts";
import {
  isHeartbeatKey,
  LEADER_KEY,
  META_KEY,
  RESTORED_KEY,
  taskKey,
} from "../../src/task/keys/keyspace.ts";
import { racesRange } from "../../src/task/keys/step-keys.ts";
import { waitsForFix } from "../../src/task/records/current.ts";
import { decodeSpec } from "../../src/task/records/decode.ts";
import { encodeLayout } from "../../src/task/records/meta.ts";
import { Agenda } from "../aim/agenda.ts";
import { handlerMoment } from "../aim/moments.ts";
import { STRIKE_MS_MAX } from "../aim/striker.ts";
import { chanceFor } from "../engine/chance.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import { Scheduler } from "../engine/scheduler.ts";
import { Trace } from "../engine/trace.ts";
import { ETCD_FAULTS, FAULTS, NO_FAULTS } from "../network/faults.ts";
import { CALL_MS_MAX, LATE_MS_MAX, Network } from "../network/network.ts";
import type { Finding } from "../oracle/finding.ts";
import { Oracle } from "../oracle/oracle.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Journal } from "../promises/journal.ts";
import { judge } from "../promises/judge.ts";
import { usesOf } from "../repeats/world-uses.ts";
import type { Restore } from "../restores/plan.ts";
import { Restores } from "../restores/restores.ts";
import { hasSagas } from "../sagas/plan-sagas.ts";
import { awaitingRestart } from "../sagas/restarts.ts";
import { RunsOracle } from "../sagas/runs-oracle.ts";
import { Upgrader } from "../upgrade/upgrader.ts";
import { Actor, type SimLife } from "./actor.ts";
import { type Act, type Doer, perform } from "./acts.ts";
import { codecFor, decodedBatch, plainKeysIn } from "./codec.ts";
import { DECLARED } from "./handlers.ts";
import { Incidents } from "./incidents.ts";
import { SCALED_LIMITS, sharedLargeKeyIn } from "./large.ts";
import { Ledger } from "./ledger.ts";
import { resumeLimits } from "./limits.ts";
import { QUEUES } from "./plan.ts";
import type { Plan, Step } from "./plan-data.ts";
import { aimFaults } from "./random-faults.ts";

/** The result of a run. */
export interface Report {
  readonly plan: Plan;
  /** Equal for identical runs. */
  readonly digest: string;
  /** Start with the first one. */
  readonly findings: readonly Finding[];
  readonly trace: Trace;
  readonly events: number;
  readonly revisions: number;
  readonly tasks: number;
  readonly takes: number;
  readonly ends: number;
  readonly virtualMs: number;
  readonly faults: ReadonlyMap<string, number>;
  readonly journal: Journal;
  /** The number of verdicts and excuses; see `Tally`. */
  readonly verdicts: ReadonlyMap<string, number>;
  /** How often each operation on sagas has taken effect. */
  readonly played?: ReadonlyMap<string, number>;
}

const PEACE_MS_MAX = 400_000;
const CLEAN_MS_MAX = 600_000;
const STOP_MS_MAX = 120_000;
/** Interval at which conditions are checked. */
const POLL_MS = 500;
const LATE_TICK_MS = 3_000;
/** A watch that fell silent for good is replaced within two checks (`coordination/checks/`). */
const SILENT_MS_MAX = 40_000;
/** The run ends after this many events, whatever is still active. */
const EVENTS_MAX = 400_000;
/** Keys that remain when all tasks are gone. */
export const LASTING: readonly string[] = [
  "meta",
  "lane/",
  "queue/",
  "limit/",
  "definition/",
  "sql-call/",
  "schedule/",
  "stat/",
  "ran/",
  "lost/",
  "expired/",
  "finding/",
  COMPACTION_KEY,
  RESTORED_KEY,
];

/** The time after the last accident until everything is back to normal. */
const SETTLED_MS = 5_000;

/** The time until a caller that has died in an operation starts again. */
const REBIRTH_MS = 300;

/** The Beat finishes a removal that its caller has left within this time. */
const REMOVAL_MS_MAX = 90_000;

/** The longest lease, including its delay. */
const LEASE_MS_MAX = 40_000;

/** The longest that a handler whose take was lost keeps its slot. */
const LOST_HANDLER_MS_MAX = 17_000;

/** Runs a plan and returns its report. */
export async function runPlan(plan: Plan): Promise<Report> {
  const world = new World(plan);
  const errors = noteErrors(world);
  try {
    await world.run();
  } finally {
    errors[Symbol.dispose]();
  }
  return world.report();
}

class World {
  readonly #plan: Plan;
  readonly #trace = new Trace();
  readonly #scheduler: Scheduler;
  readonly #network: Network;
  readonly #ledger = new Ledger();
  readonly #oracle: Oracle;
  readonly #runs: RunsOracle;
  readonly #actors = new Map<string, Actor>();
  readonly #incidents: Incidents;
  readonly #upgrader: Upgrader | undefined;
  /** Acts under way except waits, by the life that executes them. */
  readonly #doing = new Map<Promise<void>, string>();

  #peaceAt = 0;
  /** From then on nothing goes wrong. */
  #calmAt: number;

  constructor(plan: Plan) {
    const { seed } = plan;
    this.#plan = plan;
    this.#calmAt = calmFrom(plan);
    this.#oracle = new Oracle(this.#ledger);
    this.#scheduler = new Scheduler(chanceFor(seed, "order"), this.#trace);
    const limits = plan.large ? SCALED_LIMITS : undefined;
    this.#network = new Network(this.#scheduler, seed, limits);
    this.#network.hasSmallQuota = plan.space === true;
    this.#network.subqueuesPage = plan.subqueuesPage;
    if (plan.layout) this.#setLayout(plan.layout);
    this.#network.isLossless &&= !plan.incidents.some(({ kind }) => ETCD_FAULTS.includes(kind));
    this.#network.onCommit = (parts) => {
      const key = plan.large && sharedLargeKeyIn(parts);
      if (key) this.fail("V1", key, "other parts wait in one commit with this large value");
    };
    this.#runs = new RunsOracle(this.#oracle, this.#ledger.diary, this.#network);
    if (plan.repeats) this.#ledger.uses = usesOf(seed, this.#ledger.diary);
    const sagas = hasSagas(plan);
    const declares = plan.steps.some(({ act }) => act.kind === "enqueue" && act.name === DECLARED);
    const hasFaults = () => this.#scheduler.now < Math.min(plan.busyMs, this.#calmAt);
    const codecOf = (life: SimLife) => (plan.codec ? codecFor(life, hasFaults) : undefined);
    const world = {
      seed,
      network: this.#network,
      ledger: this.#ledger,
      declares,
      sagas,
      codecOf,
      addsLimits: plan.addsLimits,
    };
    for (const { name, role } of plan.cast) this.#actors.set(name, new Actor(world, name, role));
    this.#incidents = new Incidents(this.#network, this.#actors, chanceFor(seed, "incidents"));
    if (plan.restores) this.#planRestores(plan.restores);
    this.#upgrader =
      plan.upgrade && new Upgrader({ ...world, fail: this.fail.bind(this) }, plan.upgrade);
    this.#network.listen((stored) => {
      for (const key of plan.codec ? plainKeysIn(stored) : []) this.fail("C1", key, "it is plain");
      const batch = plan.codec ? decodedBatch(stored) : stored;
      const { skewRangeMs } = this.#incidents;
      const steps = this.#oracle.step(batch, this.#scheduler.now, skewRangeMs);
      this.#runs.step(batch, steps);
      for (const step of steps) this.#observeZombie(step);
    });
    this.#ledger.onRun = (run) => {
      this.#oracle.attempts.started(run);
      this.#oracle.limits.started(run);
      this.#runs.started(run);
      const calls = this.#ledger.runsOf.get(run.id)?.length ?? 1;
      const how = `${run.given?.moves[calls - 1]} in call ${calls}`;
      this.#network.observe?.([handlerMoment(run.process, run.id, how)]);
    };
    this.#ledger.isCancelled = (id) => Boolean(this.#network.storage.get(taskKey(id, "cancel")));
    this.#ledger.onOtherwise = (key, what, isAfterCancel) => {
      if (!isAfterCancel || !this.#wasCancelledByForce(key)) this.fail("W3", key, what);
    };
  }

  /** A workflow's handler that is left standing does nothing, so it is no zombie. */
  #observeZombie({ id, before, next }: TaskStep): void {
    const run = this.#ledger.runsOf.get(id)?.at(-1);
    if (before?.state !== "running" || next?.state === "running" || run?.over !== false) return;
    if ("stages" in Object(run.given)) return;
    const how = `outlives ${Object.keys(before).sort()}`;
    this.#network.observe?.([handlerMoment(run.process, id, how)]);
  }

  #setLayout(schema: number): void {
    const meta = encodeLayout(schema, { createdAt: EPOCH_MS, unused: 1, salt: "salt" });
    this.#network.storage.commit([{ guards: [], writes: [put(META_KEY, meta)] }]);
  }

  #planRestores(plan: readonly Restore[]): void {
    const world = {
      seed: this.#plan.seed,
      network: this.#network,
      victims: () => this.#actors.values(),
      fail: this.fail.bind(this),
    };
    const { links } = new Restores(world, plan);
    this.#ledger.linkOf = (process) => links.get(process);
  }

  /** Reports something that must never happen. */
  fail(invariant: Finding["invariant"], subject: string, what: string): void {
    this.#oracle.findings.push({ invariant, revision: 0, subject, what });
  }

  async report(): Promise<Report> {
    return {
      plan: this.#plan,
      ...(await measuresOf(this.#scheduler, this.#network, this.#oracle.findings)),
      tasks: this.#ledger.orders.length,
      takes: this.#oracle.attempts.takes,
      ends: this.#oracle.ends,
      played: this.#ledger.diary.played,
    };
  }

  async run(): Promise<void> {
    await this.#busy();
    if (!this.#over()) await this.#network.lists.look();
    if (!this.#over()) await this.#peace();
    if (!this.#over()) await this.#upgraded();
    if (!this.#over() && this.#plan.clean) await this.#network.lists.look();
    if (!this.#over()) await this.#removals();
    await this.#network.restores?.expectRescued(() => this.#over());
    if (!this.#over() && this.#plan.clean) await this.#clean();
    this.#oracle.collect();
  }

  async #upgraded(): Promise<void> {
    const isDone = await this.#until(PEACE_MS_MAX, () => this.#upgrader?.isDone ?? true);
    if (!isDone && !this.#over()) this.fail("I15", "upgrader", "the index does not become whole");
  }

  #over(): boolean {
    const { findings: ofLists } = this.#network.lists;
    if (ofLists.length > 0) this.#oracle.findings.push(...ofLists.splice(0));
    if (this.#scheduler.handled > EVENTS_MAX && this.#oracle.findings.length === 0) {
      this.fail("I15", "world", `it did not come to rest within ${EVENTS_MAX} events`);
    }
    return this.#oracle.findings.length > 0;
  }

  async #until(ms: number, holds: () => boolean): Promise<boolean> {
    const end = this.#scheduler.now + ms;
    const over = () => this.#over();
    while (this.#scheduler.now < end && !over() && !holds()) {
      await this.#scheduler.run(Math.min(end, this.#scheduler.now + POLL_MS), over);
      this.#lookAtSlots();
      this.#cancelRefused();
    }
    return holds();
  }

  async #busy(): Promise<void> {
    const { seed, busyMs, cast, rates, incidents, tactics } = this.#plan;
    this.#network.rates = rates;
    for (const { name, from = 0 } of cast) {
      this.#scheduler.after(from, () => this.#actors.get(name)?.start());
    }
    const chance = chanceFor(seed, "rivals");
    const agenda = new Agenda(this.#plan, this.#scheduler, chance, (step) => this.#do(step));
    if (tactics) {
      const own = { tactics, incidents: this.#incidents, rival: agenda.rival.bind(agenda) };
      aimFaults(this.#network, [...this.#actors.values()], seed, busyMs, own);
    }
    for (const incident of incidents) {
      this.#scheduler.after(incident.at, () => this.#incidents.happen(incident));
    }
    await this.#until(busyMs, () => false);
    if (tactics) await this.#until(STRIKE_MS_MAX, () => false);
    const { restores } = this.#network;
    if (!restores) return;
    this.#network.rates = NO_FAULTS;
    await this.#until(restores.endsAt + LOST_HANDLER_MS_MAX - busyMs, () => false);
  }

  /** Aimed faults keep processes down for much of the time, so another one acts in their place. */
  #performer(name: string): Actor | undefined {
    const named = this.#actors.get(name);
    if (!named || !this.#plan.tactics || hasSagas(this.#plan)) return named;
    const isWell = ({ app, process }: Actor) =>
      app && Math.max(process?.pausedUntil ?? 0, process?.mutedUntil ?? 0) <= this.#scheduler.now;
    return [named, ...this.#actors.values()].find(isWell) ?? named;
  }

  #do({ actor: name, act }: Step): void {
    const actor = this.#performer(name);
    const { app, clock, process } = actor ?? {};
    if (!app || !clock || !process) return;
    const doer: Doer = {
      app,
      clock,
      process: process.name,
      ledger: this.#ledger,
      witness: actor?.witness,
      note: (what) => this.#scheduler.note(`${process.name} ${what}`),
      also: (more) => this.#begin(more, doer),
      die: () => {
        this.#ledger.diary.count("dead caller");
        actor?.kill();
        this.#scheduler.after(REBIRTH_MS, () => actor?.start());
      },
      doubts: () => process.doubts ?? 0,
    };
    this.#begin(act, doer);
  }

  #begin(act: Act, doer: Doer): void {
    const doing = perform(act, doer)
      .catch((error: unknown) => {
        this.fail("I15", doer.process, `${act.kind} threw ${stackOf(error)}`);
      })
      .finally(() => this.#doing.delete(doing));
    if (act.kind !== "wait") this.#doing.set(doing, doer.process);
  }

  async #peace(): Promise<void> {
    this.#scheduler.note("peace");
    this.#peaceAt = this.#scheduler.now;
    this.#network.rates = NO_FAULTS;
    this.#incidents.heal();
    for (const actor of this.#actors.values()) actor.start();
    // Requests from before, such as a pause of a queue, may take effect only now, or once more.
    const ready = () => this.#incidents.over && this.#allUp() && !this.#busyLives();
    await this.#until(PEACE_MS_MAX, ready);
    const underWayMs = this.#network.faults.has("late") ? CALL_MS_MAX + LATE_MS_MAX : 0;
    await this.#until(underWayMs, () => false);
    this.#calmAt = Math.min(this.#calmAt, this.#scheduler.now + SETTLED_MS);
    const { schedules } = this.#oracle;
    const late = () => schedules.late(EPOCH_MS + this.#scheduler.now, LATE_TICK_MS);
    const far = () => schedules.far(EPOCH_MS + this.#scheduler.now, LATE_TICK_MS);
    await this.#until(PEACE_MS_MAX, () => late().length === 0 && far().length === 0);
    for (const name of late()) this.fail("I10", name, "it has an overdue instant");
    for (const name of far()) this.fail("I10", name, "it waits longer than its interval");
    if (this.#over()) return;
    const [app] = [...this.#actors.values()].flatMap((actor) => actor.app ?? []);
    if (!app) return this.fail("I15", "world", "no process has started");
    const opened = Promise.all(QUEUES.map((queue) => app.queues.resume(queue)));
    const quiet = app.schedules.list().then(async ({ items: schedules }) => {
      for (const { name } of schedules) await app.schedules.remove(name);
    });
    const calm = Promise.all([opened, quiet, resumeLimits(app.limits)]);
    await this.#settled(calm, PEACE_MS_MAX, "queues cannot be resumed");
    const silentMs = this.#network.faults.has("watchSilent") ? SILENT_MS_MAX : 0;
    const well = this.#scheduler.now + this.#incidents.skewMsMax + silentMs;
    const orphans = () => this.#oracle.families.orphans(well, this.#scheduler.now);
    const atRest = () =>
      this.#oracle.open().length + this.#waiting().length === 0 && this.#restarts().length === 0;
    const forgotten = () => this.#stuck().length + this.#oracle.limits.left().length > 0;
    const over = () => atRest() || orphans().length > 0 || forgotten();
    if (await this.#until(PEACE_MS_MAX, over)) {
      for (const id of orphans()) this.fail("W6", id, "it continues although its task has ended");
      await this.#until(PEACE_MS_MAX, () => !this.#oracle.limits.busy || forgotten());
      for (const id of this.#stuck()) this.fail("W9", id, "it could start but does not");
      for (const key of this.#oracle.limits.left()) this.fail("W9", key, "nobody needs it");
      return;
    }
    for (const id of this.#oracle.open()) {
      const state = this.#oracle.history.tasks.get(id)?.state;
      this.fail("I15", id, `it does not end: ${JSON.stringify(state ?? "never taken")}`);
    }
    for (const id of this.#restarts()) this.fail("I15", id, "it is not restarted for its signal");
    for (const { id, process, from } of this.#waiting()) {
      this.fail("I15", id, `${process} waits for its end since ${from.toFixed(0)}`);
    }
  }

  #restarts(): string[] {
    return awaitingRestart(this.#network.storage, this.#oracle.history.tasks);
  }

  /** A rightly refused name may pause a workflow until a deploy. None comes, so a user gives up. */
  #cancelRefused(): void {
    const { refused } = this.#ledger.diary;
    if (this.#peaceAt === 0 || this.#scheduler.now < this.#calmAt) return;
    for (const id of refused) {
      const state = this.#oracle.history.tasks.get(id)?.state;
      if (!waitsForFix(state) || state?.error?.code !== "STEP_MISUSED") continue;
      const user = [...this.#actors.values()].find(({ app }) => app);
      if (!user) return;
      refused.delete(id);
      this.#do({
        at: this.#scheduler.now,
        actor: user.name,
        act: { kind: "cancel", id, graceMs: 0 },
      });
    }
  }

  /** When the last silent watch has been replaced. */
  #silentUntil(): number {
    const { faults } = this.#network.recorder.journal;
    return Math.max(0, ...faults.map(({ kind, until }) => (kind === "watchSilent" ? until : 0)));
  }

  #lookAtSlots(): void {
    const at = this.#scheduler.now;
    if (at < Math.max(this.#calmAt, this.#silentUntil())) return;
    const living = new Set([...this.#actors.values()].map(({ worker }) => worker));
    const lives = (worker: string) => living.has(worker);
    const zombies = this.#oracle.limits.zombies();
    this.#oracle.findings.push(...this.#oracle.starts.late({ at, lives, zombies }));
  }

  /** A killed worker seems to have free slots until its lease expires. */
  #stuck(): readonly string[] {
    const { faults } = this.#network;
    const wasKilled = faults.has("kill") || faults.has("restore");
    const hasDead = wasKilled && this.#scheduler.now < this.#peaceAt + LEASE_MS_MAX;
    if (hasDead || this.#scheduler.now < this.#silentUntil()) return [];
    return this.#oracle.limits.stuck(this.#scheduler.now);
  }

  /**
   * Its attempt could neither start a step after the cancel, nor record what it has heard since.
   */
  #wasCancelledByForce(key: string): boolean {
    return Boolean(this.#specOf(key.slice(0, key.indexOf("#")))?.ending?.cancel?.forced);
  }

  /** Whether a manual retry has forgotten steps of this workflow, which has raced. */
  repeatsRace(id: string): boolean {
    const hasRaced = this.#network.storage.range(racesRange(id), { limit: 1 }).entries.length > 0;
    return hasRaced && this.#specOf(id)?.forgot !== undefined;
  }

  #specOf(id: string): ReturnType<typeof decodeSpec> | undefined {
    const entry = this.#network.storage.get(taskKey(id, "spec"));
    return entry && decodeSpec(entry.value);
  }

  /** A forgotten step may stay half removed until its workflow runs again, or is removed. */
  async #removals(): Promise<void> {
    const begun = [...this.#runs.removing].filter((id) => !id.includes("/"));
    const left = () => begun.filter((id) => this.#runs.removing.has(id));
    await this.#until(REMOVAL_MS_MAX, () => left().length === 0);
    for (const id of left()) this.fail("R3", id, "nobody finishes its removal");
  }

  async #clean(): Promise<void> {
    this.#scheduler.note("clean");
    const world = { seed: this.#plan.seed, network: this.#network, ledger: this.#ledger };
    const janitor = new Actor(world, "janitor", { kind: "beat" });
    janitor.start();
    const stopped = Promise.all([...this.#actors.values()].map((actor) => actor.retire()));
    await this.#settled(stopped, STOP_MS_MAX, "a process does not stop");
    await this.#until(CLEAN_MS_MAX, () => this.#left().every((key) => key === LEADER_KEY));
    await this.#settled(janitor.retire(), STOP_MS_MAX, "a process does not stop");
    if (this.#over()) return;
    for (const key of this.#left()) this.fail("I14", key, "it is left");
  }

  async #settled(promise: Promise<unknown>, ms: number, what: string): Promise<void> {
    let settled = false;
    promise.then(
      () => {
        settled = true;
      },
      (error: unknown) => this.fail("I15", "world", `${what}: ${stackOf(error)}`),
    );
    const done = await this.#until(ms, () => settled);
    if (!done && !this.#over()) this.fail("I15", "world", what);
  }

  /** Whether a live process still has acts under way. */
  #busyLives(): boolean {
    const lives = new Set(this.#lives());
    return [...this.#doing.values()].some((life) => lives.has(life));
  }

  #lives(): string[] {
    const living = [...this.#actors.values()].filter(({ alive }) => alive);
    return living.flatMap(({ process }) => process?.name ?? []);
  }

  #allUp(): boolean {
    return [...this.#actors.values()].every((actor) => actor.app !== undefined);
  }

  #waiting() {
    const lives = new Set(this.#lives());
    return this.#ledger.waits.filter(
      ({ outcome, process }) => outcome === undefined && lives.has(process),
    );
  }

  #left(): string[] {
    const { entries } = this.#network.storage.range(prefixRange(""), {});
    return entries
      .map(({ key }) => key)
      .filter((key) => !isHeartbeatKey(key) && !LASTING.some((known) => key.startsWith(known)));
  }
}

/** When the last accident of a plan is forgotten; what else goes wrong may do so until peace. */
function calmFrom({ rates, incidents, restores, tactics }: Plan): number {
  const hasRates = FAULTS.some((fault) => rates[fault] > 0);
  if (restores || tactics || hasRates) return Number.POSITIVE_INFINITY;
  const ends = incidents.map((incident) =>
    "on" in incident ? Number.POSITIVE_INFINITY : incident.at + Math.abs(incident.ms) + SETTLED_MS,
  );
  return Math.max(0, ...ends);
}

/**
 * An error that a loop survives must come from an unavailable store. A bug in the program, or a
 * request that the store refuses for good, is a finding.
 */
export function noteErrors(
  world: Pick<World, "fail"> & Partial<Pick<World, "repeatsRace">>,
  /** Only in a world whose handlers change, which judges divergences itself. */
  deploys?: { warns(id: string, step: string): void },
): Disposable {
  const failed = (event: unknown) => {
    const { loop, error } = event as Events["etask:loop:failed"];
    const passes = isEtaskError(error) && !["STORE_DENIED", "INVALID_COMMIT"].includes(error.code);
    if (!passes) world.fail("I15", loop, `it threw ${stackOf(error)}`);
  };
  const unhandled = (error: unknown) => {
    world.fail("I15", "process", `nobody handled ${stackOf(error)}`);
  };
  const forgotten = (event: unknown) => {
    const { id } = event as Events["etask:task:woken-late"];
    world.fail("W4", id, "the Beat says that it was forgotten");
  };
  const passed = (event: unknown) => {
    const { id, step } = event as Events["etask:task:step-passed-by"];
    if (deploys) deploys.warns(id, step);
    // A step that a retry repeats may lose a race that it had won, and then leaves its branch out.
    else if (!world.repeatsRace?.(id))
      world.fail("W3", id, `it no longer requests its step ${step}`);
  };
  const paused = (event: unknown) => {
    const { id, failure } = event as Events["etask:task:paused"];
    if (!deploys && failure.code === "REPLAY_DIVERGED") world.fail("D1", id, failure.message);
  };
  subscribe("etask:task:paused", paused);
  subscribe("etask:loop:failed", failed);
  subscribe("etask:task:step-passed-by", passed);
  subscribe("etask:task:woken-late", forgotten);
  process.on("unhandledRejection", unhandled);
  return {
    [Symbol.dispose]: () => {
      unsubscribe("etask:task:paused", paused);
      unsubscribe("etask:loop:failed", failed);
      unsubscribe("etask:task:step-passed-by", passed);
      unsubscribe("etask:task:woken-late", forgotten);
      process.off("unhandledRejection", unhandled);
    },
  };
}

function stackOf(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

/** The part of a report that the scheduler and the network know. Call it once, at the end. */
export async function measuresOf(
  scheduler: Scheduler,
  network: Network,
  findings: readonly Finding[],
): Promise<Omit<Report, "plan" | "tasks" | "takes" | "ends">> {
  const { wrongState, lists } = network;
  if (findings.length === 0) await lists.look();
  const wrong: Finding | undefined = wrongState && {
    invariant: "I3",
    revision: wrongState.revision,
    subject: wrongState.id,
    what: wrongState.what,
  };
  const { journal } = network.recorder;
  journal.endedAt = scheduler.now;
  const { breaches, counts } = judge(journal);
  const broken = breaches.map(({ promise, ...it }) => ({ invariant: promise, revision: 0, ...it }));
  return {
    // A finding that has stopped the world comes first. A wrong state says least about users.
    findings: [...findings, ...lists.findings, ...broken, ...(wrong ? [wrong] : [])],
    journal,
    verdicts: new Map([...counts, ...lists.verdicts]),
    trace: scheduler.trace,
    digest: scheduler.trace.digest(),
    events: scheduler.handled,
    virtualMs: scheduler.now,
    revisions: network.storage.revision,
    faults: network.faults,
  };
}
