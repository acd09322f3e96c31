/**
 * Creates the tasks of schedules when they are due.
 *
 * A schedule is one record under `schedule/`: what to run, the next instant, and which runs are
 * waiting. The ticker follows all schedules and sleeps until the first one is due. Each instant is
 * handled by a single part, which updates the record and creates the task. It is guarded by the
 * record as it was read and by the absence of the task's id, which contains the instant. So an
 * instant creates exactly one task, whatever happens:
 *
 * 1. Two tickers at once: one of them finds the record changed, and continues with what the other
 *    has written.
 * 2. A process dies before the commit: the record still has the instant, and the next leader
 *    handles it. After the commit it is done. There is nothing in between.
 * 3. A lost answer: the part is sent again, and its task shows whether it had been applied.
 * 4. A task with that id exists already: the record is updated without creating a second one.
 * 5. The task is unique and another one holds its key: the record is updated, and the instant is
 *    skipped.
 * 6. The clock goes back: the record shows what was handled, and no instant before that is
 *    repeated. The clock jumps ahead, or no Beat ran for a while: instants that are more than 10 s
 *    late were missed, and the schedule's policy says which of them to make up for.
 *
 * While a run waits for earlier ones, they are read again when one changes. This includes
 * `cancelOther`: the newest instant waits while earlier runs are cancelled. If this leader dies in
 * between, the next one cancels them again, which is harmless. A waiting run of a task that the
 * schedule no longer names holds nothing back once no live worker has that task.
 *
 * If the store accepts no new tasks, instants stay due and are retried. If it is away, the
 * surrounding loop restarts this one with a new list. A record that is damaged, or whose time zone
 * is unknown here, is reported and left alone until it changes.
 */

import { createDeferred } from "../base/async/deferred.ts";
import { Wakeup } from "../base/async/wakeup.ts";
import { within } from "../base/async/within.ts";
import { publish } from "../base/events/events.ts";
import { createIdSource, type IdSource } from "../base/time/ids.ts";
import { cancelTask } from "../broker/moves/cancel.ts";
import { dropClaimPart, holderOf } from "../broker/moves/claim-holder.ts";
import { type StoredSchedule, storedOf } from "../schedule/change-schedule.ts";
import {
  hasBuffered,
  isDue,
  leftOut,
  nextStep,
  runsInTheWay,
  type ScheduleStep,
} from "../schedule/next-step.ts";
import { isScheduleName } from "../schedule/resolve-schedule.ts";
import { advancePart, callOf, joinPart, runPart } from "../schedule/run-part.ts";
import { type RunNow, readRuns, waitsAsFormerTask, withOrphans } from "../schedule/runs.ts";
import { InvalidScheduleError } from "../schedule/schedule-errors.ts";
import { decodeSchedule } from "../schedule/schedule-record.ts";
import { reportAbbreviation } from "../schedule/zone-abbreviations.ts";
import { readBounded } from "../store/bounded-reads.ts";
import type { Part } from "../store/part.ts";
import type { Entry, PartResult, Revision, Store, WatchBatch } from "../store/store.ts";
import { type Additions, aroundEnqueue } from "../task/define/middleware.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import { PREFIX } from "../task/keys/families.ts";
import { nameOfKey, SCHEDULES_RANGE } from "../task/keys/keyspace.ts";
import { saltOf } from "../task/processes/known-layout.ts";
import { AwaitedKeys, awaitedKeyOf } from "../task/read/awaited-keys.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { readOr } from "../task/read/task-reader.ts";
import { type ActingSink, followAndAct } from "./follow-and-act.ts";
import type { BeatDeps } from "./leadership.ts";

const SLEEP_MS_MAX = 1_000;
/** Least time between two checks of the runs that others wait for. */
const POLL_MS = 500;
/** How often to ask whether a worker still has the former task of a run that others wait for. */
const FORMER_TASK_MS = 15_000;
const REFUSED_MS = 1_000;
const MIDDLEWARE_MS_MAX = 2_000;
/** Steps of one schedule before others are served, and schedules handled in parallel. */
const STEPS_MAX = 8;
const SCHEDULES_AT_ONCE = 64;

interface Followed {
  readonly stored: StoredSchedule;
  /** Monotonic time of the next check of runs that others wait for. */
  readonly pollAt: number;
  /** Nothing is done before this monotonic time. */
  readonly notBefore: number;
}

/** A schedule whose buffered run waits for a change of earlier runs. */
interface Blocked {
  readonly revision: Revision;
  /** Monotonic time at which the runs are read even without a change. */
  readonly until: number;
}

/** Runs until `signal` aborts; throws what the store throws. */
export async function runTicker(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  await using ticker = new Ticker(beat.store, beat);
  await followAndAct(beat, SCHEDULES_RANGE, ticker, signal);
}

class Ticker implements ActingSink, AsyncDisposable {
  readonly #store: Store;
  readonly #deps: BeatDeps;
  readonly #nextSequence: IdSource;
  readonly #wakeup = new Wakeup();
  readonly #schedules = new Map<string, Followed>();
  readonly #blocked = new Map<string, Blocked>();
  readonly #awaited: AwaitedKeys;

  constructor(store: Store, deps: BeatDeps) {
    this.#store = store;
    this.#deps = deps;
    this.#nextSequence = createIdSource(deps.clock, deps.random);
    this.#awaited = new AwaitedKeys(store, deps, (name) => {
      this.#awaited.delete(name);
      this.#blocked.delete(name);
      this.#wakeup.wake();
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#awaited[Symbol.asyncDispose]();
  }

  reset(entries: readonly Entry[]): void {
    this.#schedules.clear();
    for (const entry of entries) this.#see(entry);
    for (const [name, { stored }] of this.#schedules) {
      reportAbbreviation(name, stored.record.definition.rhythm);
    }
    this.#wakeup.wake();
  }

  apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#see(event.entry);
      else this.#forget(nameOfKey(event.key), event.modRevision);
    }
    if (events.length > 0) this.#wakeup.wake();
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#deps;
    while (!signal.aborted) {
      const due = [...this.#schedules.values()].filter((each) => this.#mayStep(each));
      const advance = (each: Followed, store: Store) => this.#advance(each, store, signal);
      await readBounded(this.#store, due, advance, SCHEDULES_AT_ONCE);
      await this.#wakeup.waitFor(this.#sleepMs(), clock, signal);
    }
  }

  #see(entry: Entry): void {
    const name = nameOfKey(entry.key);
    const known = this.#schedules.get(name);
    // The watch also delivers this ticker's own writes, later.
    if (!isScheduleName(name) || (known && known.stored.revision >= entry.modRevision)) return;
    if (readOr(entry, decodeSchedule)) {
      this.#schedules.set(name, { stored: storedOf(name, entry), pollAt: 0, notBefore: 0 });
    } else this.#schedules.delete(name);
  }

  #forget(name: string, revision: Revision): void {
    const known = this.#schedules.get(name);
    if (known && known.stored.revision < revision) this.#schedules.delete(name);
  }

  /** Stores the new state, unless the watch was faster. */
  #remember(stored: StoredSchedule, when: Partial<Followed> = {}): Followed | undefined {
    const known = this.#schedules.get(stored.name);
    if (!known || known.stored.revision > stored.revision) return known;
    const followed = { pollAt: 0, notBefore: 0, ...when, stored };
    this.#schedules.set(stored.name, followed);
    return followed;
  }

  #mayStartBuffered({ name, record, revision }: StoredSchedule): boolean {
    if (!hasBuffered(record)) return false;
    const blocked = this.#blocked.get(name);
    return blocked?.revision !== revision || this.#deps.clock.monotonic() >= blocked.until;
  }

  #mayStep({ stored, pollAt, notBefore }: Followed): boolean {
    const { record } = stored;
    const [now, wall] = [this.#deps.clock.monotonic(), this.#deps.clock.now()];
    if (now < notBefore || record.paused) return false;
    return isDue(record, wall) || (this.#mayStartBuffered(stored) && now >= pollAt);
  }

  /** Time until something may be due. It is capped, because the wall clock may jump. */
  #sleepMs(): number {
    const { clock } = this.#deps;
    const [wall, now] = [clock.now(), clock.monotonic()];
    let ms = SLEEP_MS_MAX;
    for (const { stored, pollAt, notBefore } of this.#schedules.values()) {
      const { nextTick, paused } = stored.record;
      if (paused) continue;
      const waits = [
        ...(nextTick === undefined ? [] : [nextTick - wall]),
        ...(this.#mayStartBuffered(stored) ? [pollAt - now] : []),
      ];
      if (waits.length > 0) ms = Math.min(ms, Math.max(notBefore - now, Math.min(...waits)));
    }
    return Math.max(0, ms);
  }

  async #advance(first: Followed, store: Store, signal: AbortSignal): Promise<void> {
    let followed: Followed | undefined = first;
    try {
      for (let steps = 0; followed && steps < STEPS_MAX && !signal.aborted; steps += 1) {
        if (!this.#mayStep(followed)) return;
        followed = await this.#step(followed, store, signal);
      }
    } catch (error) {
      if (!(error instanceof InvalidScheduleError)) throw error;
      const { name } = first.stored;
      publish("etask:record:malformed", { key: PREFIX.schedule + name, reason: error.message });
      this.#remember(followed?.stored ?? first.stored, { notBefore: Number.POSITIVE_INFINITY });
    }
  }

  /** Handles one instant; `undefined` if the schedule is gone. */
  async #step(
    { stored, pollAt }: Followed,
    store: Store,
    signal: AbortSignal,
  ): Promise<Followed | undefined> {
    const { clock } = this.#deps;
    const { name, record } = stored;
    if (!isDue(record, clock.now()) && !hasBuffered(record)) return this.#remember(stored);
    // Only a run that has had to wait before is worth a watch.
    const after = pollAt > 0 ? await currentRevision(store) : 0;
    const read = await readRuns(store, record.runs);
    const runs = await withOrphans(store, record, read);
    const step = nextStep(name, record, runs, clock.now());
    if (!step) {
      const cancels = record.definition.overlap === "cancelOther" && hasBuffered(record);
      const earlier = runsInTheWay(record, runs);
      const gone = cancels && (await this.#cancel(name, earlier));
      if (!gone && after > 0 && earlier.length > 0) {
        const keys = earlier.map(({ id }) => awaitedKeyOf(id));
        const mayBeOrphaned = earlier.some((run) => waitsAsFormerTask(record, run));
        const until = clock.monotonic() + (mayBeOrphaned ? FORMER_TASK_MS : Infinity);
        this.#blocked.set(name, { revision: stored.revision, until });
        this.#awaited.set(name, keys, after);
      }
      return this.#remember(stored, { pollAt: clock.monotonic() + (gone ? 0 : POLL_MS) });
    }
    if (step.kind === "run" && record.definition.overlap === "cancelOther") {
      // Nobody could run their undos, so the new run does not wait for their end.
      const orphans = runs.filter(({ isOrphan }) => isOrphan);
      await this.#cancel(name, orphans);
    }
    const result =
      step.kind === "run"
        ? await this.#enqueue(stored, step, signal)
        : await this.#commit(advancePart(stored, step.next));
    if (!result) return this.#postpone(stored);
    if (!result.applied) return this.#refused(stored, step, result);
    this.#publishStep(name, step);
    return this.#remember({ name, record: step.next, revision: result.revision });
  }

  /** `undefined` if a middleware refused. */
  async #enqueue(
    stored: StoredSchedule,
    { next, run }: ScheduleStep & { kind: "run" },
    signal: AbortSignal,
  ): Promise<PartResult | undefined> {
    const { middleware = [], clock } = this.#deps;
    const call = callOf(stored);
    const nextCalled = createDeferred<true>();
    let hasCalledNext = false;
    const enqueue = (added: Additions) => {
      const facts = { sequence: this.#nextSequence(), now: clock.now(), salt: saltOf(this.#store) };
      const part = runPart(stored, next, run, facts, added);
      hasCalledNext = true;
      nextCalled.resolve(true);
      return this.#commit(part);
    };
    try {
      const summarize = ({ applied }: PartResult) => ({ id: run.id, count: applied ? 1 : 0 });
      const enqueued = aroundEnqueue(middleware, call, enqueue, summarize);
      // Other schedules must not wait for a middleware that hangs.
      const bounds = { ms: MIDDLEWARE_MS_MAX, clock, signals: [signal] };
      const begun = await within(Promise.race([nextCalled.promise, enqueued]), bounds);
      if (begun || signal.aborted) return await (begun && enqueued);
      throw new Error(`A middleware did not call next() within ${MIDDLEWARE_MS_MAX} ms.`);
    } catch (error) {
      // Errors of the store are handled by the surrounding loop.
      if (hasCalledNext) throw error;
      publish("etask:loop:failed", { loop: `schedule ${stored.name}`, error });
      return undefined;
    }
  }

  #postpone(stored: StoredSchedule): Followed | undefined {
    return this.#remember(stored, { notBefore: this.#deps.clock.monotonic() + REFUSED_MS });
  }

  /**
   * Handles a refused part according to the entries that were found: the schedule has changed, the
   * task exists, its key belongs to another one, or no tasks are accepted.
   */
  async #refused(
    stored: StoredSchedule,
    step: ScheduleStep,
    { reads }: PartResult,
  ): Promise<Followed | undefined> {
    const { name } = stored;
    const schedule = reads[step.kind === "run" ? 1 : 0];
    if (schedule?.modRevision !== stored.revision) {
      const changed = schedule && readOr(schedule, decodeSchedule);
      if (changed) return this.#remember(storedOf(name, schedule));
      this.#schedules.delete(name);
      return undefined;
    }
    const claim = reads[3];
    if (step.kind === "run" && claim && !reads[0]) return this.#claimed(stored, step, claim);
    if (step.kind === "run" && reads[0]) {
      const { applied, revision } = await this.#commit(advancePart(stored, step.next, step.run.id));
      if (applied) return this.#remember({ name, record: step.next, revision });
    }
    return this.#postpone(stored);
  }

  async #claimed(
    stored: StoredSchedule,
    run: ScheduleStep & { kind: "run" },
    claim: Entry,
  ): Promise<Followed | undefined> {
    const now = this.#deps.clock.now();
    const holder = await holderOf(this.#store, claim, now);
    if (!holder) {
      await this.#commit(dropClaimPart(claim));
      return this.#remember(stored);
    }
    const { name, record } = stored;
    const step = leftOut(record, run);
    const advance = advancePart(stored, step.next);
    const join = await joinPart(this.#store, record, holder, now);
    const both = join && {
      guards: [...advance.guards, ...join.guards],
      writes: [...advance.writes, ...join.writes],
    };
    const { applied, revision } = await this.#commit(both ?? advance);
    if (!applied) return this.#remember(stored);
    this.#publishStep(name, step);
    return this.#remember({ name, record: step.next, revision });
  }

  async #commit(part: Part): Promise<PartResult> {
    const [result] = await this.#store.commit([part]);
    return result as PartResult;
  }

  /** Returns whether all of them have ended; running ones first have to obey. */
  async #cancel(name: string, runs: readonly RunNow[]): Promise<boolean> {
    let gone = true;
    for (const { id } of runs) {
      try {
        const reason = `The next run of the schedule ${name} is due.`;
        const { outcome } = await cancelTask(this.#store, this.#deps, id, { reason, by: "beat" });
        gone &&= outcome === "cancelled" || outcome === "ended";
      } catch (error) {
        if (!(error instanceof TaskNotFoundError)) throw error;
      }
    }
    return gone;
  }

  #publishStep(schedule: string, step: ScheduleStep): void {
    if (step.kind === "run") {
      const { tick, id } = step.run;
      const lateMs = this.#deps.clock.now() - tick;
      publish("etask:schedule:ticked", { schedule, tick, id, lateMs });
      const { task: name, queue } = step.next.definition;
      publish("etask:task:enqueued", { name, queue, how: "created", count: 1 });
      return;
    }
    for (const tick of step.skipped) {
      publish("etask:schedule:skipped", { schedule, tick, why: step.why });
    }
  }
}
