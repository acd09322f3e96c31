/**
 * A loop of the leading Beat that creates the tasks of recurring schedules when they are due.
 *
 * A schedule is one record under `schedule/`. An "instant" (or tick) is a time at which it fires,
 * and a "run" is the task created for an instant. The record says what to run, the next instant,
 * the recent runs, and the "buffered" instants, which wait until earlier runs have ended.
 *
 * The ticker watches all schedules and sleeps until the first one is due. `nextStep` then decides
 * on one step for it: create a run, or only advance the record. The step is committed as a single
 * `Part`, a conditional transaction that updates the record and creates the task. It applies only
 * if the record is unchanged and no task has the run's id, which contains the instant. So an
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
 * While an instant is buffered, the earlier runs are watched, and read again when one changes. With
 * `overlap: "cancelOther"`, the ticker also cancels them. If this leader dies in between, the next
 * one cancels them again, which is harmless. If the schedule was changed to another task type, an
 * earlier run of the former type may wait for ever. So once no live worker has that type, the run
 * is an "orphan" and no longer holds anything back.
 *
 * If the store accepts no new tasks, instants stay due and are retried. If it is unavailable, the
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
/** Least time between two checks of the earlier runs for which a buffered instant waits. */
const POLL_MS = 500;
/** How often to check whether an earlier run of a former task type has become an orphan. */
const FORMER_TASK_MS = 15_000;
/** The pause of a schedule after its step was refused. */
const REFUSED_MS = 1_000;
const MIDDLEWARE_MS_MAX = 2_000;
/** Most steps of one schedule before other schedules are served. */
const STEPS_MAX = 8;
const SCHEDULES_AT_ONCE = 64;

/** A schedule as the ticker knows it. */
interface Followed {
  readonly stored: StoredSchedule;
  /** Monotonic time of the next check of its earlier runs; 0 if it has not waited for any yet. */
  readonly pollAt: number;
  /** Nothing is done before this monotonic time. */
  readonly notBefore: number;
}

/** A schedule whose buffered instant waits until one of its earlier runs changes. */
interface Blocked {
  /** The revision of the schedule's record. A change of the record ends the wait, too. */
  readonly revision: Revision;
  /** Monotonic time at which the runs are read even without a change. */
  readonly until: number;
}

/** Runs until `signal` aborts; throws what the store throws. */
export async function runTicker(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  await using ticker = new Ticker(beat.store, beat);
  await followAndAct(beat, SCHEDULES_RANGE, ticker, signal);
}

/** `followAndAct` reports the stored schedules to `reset` and `apply`, while `run` works. */
class Ticker implements ActingSink, AsyncDisposable {
  readonly #store: Store;
  readonly #deps: BeatDeps;
  readonly #nextSequence: IdSource;
  readonly #wakeup = new Wakeup();
  readonly #schedules = new Map<string, Followed>();
  readonly #blocked = new Map<string, Blocked>();
  /** Watches the earlier runs of blocked schedules, and unblocks a schedule when one changes. */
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
    for (const entry of entries) this.#noteEntry(entry);
    for (const [name, { stored }] of this.#schedules) {
      reportAbbreviation(name, stored.record.definition.rhythm);
    }
    this.#wakeup.wake();
  }

  apply({ events }: WatchBatch): void {
    for (const event of events) {
      if (event.type === "put") this.#noteEntry(event.entry);
      else this.#noteDeleted(nameOfKey(event.key), event.modRevision);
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

  /** Takes in a schedule's record from the store, unless a newer one is known. */
  #noteEntry(entry: Entry): void {
    const name = nameOfKey(entry.key);
    const known = this.#schedules.get(name);
    // The watch also delivers this ticker's own writes, later.
    if (!isScheduleName(name) || (known && known.stored.revision >= entry.modRevision)) return;
    if (readOr(entry, decodeSchedule)) {
      this.#schedules.set(name, { stored: storedOf(name, entry), pollAt: 0, notBefore: 0 });
    } else this.#schedules.delete(name);
  }

  #noteDeleted(name: string, revision: Revision): void {
    const known = this.#schedules.get(name);
    if (known && known.stored.revision < revision) this.#schedules.delete(name);
  }

  /**
   * Keeps a schedule in memory with the times in `when`, unless the watch has meanwhile delivered a
   * newer record or a deletion. Returns what is known afterwards.
   */
  #remember(stored: StoredSchedule, when: Partial<Followed> = {}): Followed | undefined {
    const known = this.#schedules.get(stored.name);
    if (!known || known.stored.revision > stored.revision) return known;
    const followed = { pollAt: 0, notBefore: 0, ...when, stored };
    this.#schedules.set(stored.name, followed);
    return followed;
  }

  /** Whether the schedule has a buffered instant, and its earlier runs are worth reading again. */
  #mayStartBuffered({ name, record, revision }: StoredSchedule): boolean {
    if (!hasBuffered(record)) return false;
    const blocked = this.#blocked.get(name);
    return blocked?.revision !== revision || this.#deps.clock.monotonic() >= blocked.until;
  }

  /** Whether there may be something to do for the schedule now. */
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

  /** Takes the steps of one schedule that are due, up to `STEPS_MAX`. */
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

  /** Takes one step of a schedule. Returns its new state, or `undefined` if it is gone. */
  async #step(
    { stored, pollAt }: Followed,
    store: Store,
    signal: AbortSignal,
  ): Promise<Followed | undefined> {
    const { clock } = this.#deps;
    const { name, record } = stored;
    if (!isDue(record, clock.now()) && !hasBuffered(record)) return this.#remember(stored);
    // The revision from which to watch the earlier runs. That is worthwhile only from the second
    // check on, because most schedules never have to wait.
    const after = pollAt > 0 ? await currentRevision(store) : 0;
    const read = await readRuns(store, record.runs);
    const runs = await withOrphans(store, record, read);
    const step = nextStep(name, record, runs, clock.now());
    // Nothing can be done now, typically because a buffered instant waits for earlier runs.
    if (!step) {
      const cancels = record.definition.overlap === "cancelOther" && hasBuffered(record);
      const earlier = runsInTheWay(record, runs);
      const haveEnded = cancels && (await this.#cancel(name, earlier));
      if (!haveEnded && after > 0 && earlier.length > 0) {
        const keys = earlier.map(({ id }) => awaitedKeyOf(id));
        const mayBeOrphaned = earlier.some((run) => waitsAsFormerTask(record, run));
        const until = clock.monotonic() + (mayBeOrphaned ? FORMER_TASK_MS : Infinity);
        this.#blocked.set(name, { revision: stored.revision, until });
        this.#awaited.set(name, keys, after);
      }
      return this.#remember(stored, { pollAt: clock.monotonic() + (haveEnded ? 0 : POLL_MS) });
    }
    if (step.kind === "run" && record.definition.overlap === "cancelOther") {
      // Orphans are cancelled too, but the new run does not wait for their end: they may have steps
      // to undo first, and no worker could do that.
      const orphans = runs.filter(({ isOrphan }) => isOrphan);
      await this.#cancel(name, orphans);
    }
    const result =
      step.kind === "run"
        ? await this.#enqueue(stored, step, signal)
        : await this.#commit(advancePart(stored, step.next));
    if (!result) return this.#postpone(stored);
    if (!result.applied) return this.#handleRefusal(stored, step, result);
    this.#publishStep(name, step);
    return this.#remember({ name, record: step.next, revision: result.revision });
  }

  /**
   * Commits a run, inside the app's enqueue middleware. Returns `undefined` if a middleware threw
   * or hung before it called `next()`.
   */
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
   * Handles a step whose commit was refused. For a run, `reads` has the current entries of: [0] a
   * task with the run's id, [1] the schedule, [2] the key that stops new tasks in a full store, and
   * [3] the task's claim (its `unique`, `throttle` or `debounce` key). For any other step, [0] is
   * the schedule.
   */
  async #handleRefusal(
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
    if (step.kind === "run" && claim && !reads[0]) return this.#handleTakenKey(stored, step, claim);
    // The task exists already, so only the record is advanced.
    if (step.kind === "run" && reads[0]) {
      const { applied, revision } = await this.#commit(advancePart(stored, step.next, step.run.id));
      if (applied) return this.#remember({ name, record: step.next, revision });
    }
    return this.#postpone(stored);
  }

  /**
   * Handles a run that was refused because its claim exists. If no task holds the claim any more,
   * it is deleted, and the run is tried again. Otherwise the instant is skipped; with `debounce`,
   * it is also merged into the waiting task, like any other call (`joinPart`).
   */
  async #handleTakenKey(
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

  /** Cancels runs. Returns whether all have ended; a running one ends only when it has stopped. */
  async #cancel(name: string, runs: readonly RunNow[]): Promise<boolean> {
    let haveEnded = true;
    for (const { id } of runs) {
      try {
        const reason = `The next run of the schedule ${name} is due.`;
        const { outcome } = await cancelTask(this.#store, this.#deps, id, { reason, by: "beat" });
        haveEnded &&= outcome === "cancelled" || outcome === "ended";
      } catch (error) {
        if (!(error instanceof TaskNotFoundError)) throw error;
      }
    }
    return haveEnded;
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
