/**
 * `app.erase`: removes everything that has a tag, such as all tasks of one customer.
 *
 * 1. Remove the tag's schedules, except those declared in code, so that they create no more tasks.
 * 2. Remove its requests: calls that users have committed in their own PostgreSQL transactions, and
 *    that etask has not carried out yet.
 * 3. Make a pass through the tag's index, page by page. It cancels the tasks that have not ended,
 *    and removes the others with their index entries, so the next pass reads only what is left.
 *    Passes repeat until nothing is left to wait for, or the timeout is reached. They also take the
 *    tasks that were stored without the tag of their definition (`unrecorded-tags.ts`).
 * 4. Survey what still has the tag, without changing any task. So `complete` in the report is what
 *    the store shows, not what the call believes it has done.
 *
 * The call stores no progress, and each change applies only if the task is still as it was read. So
 * it can be interrupted, repeated, and run twice at once. It needs a codec only to compute tags.
 */

import { Breather } from "../../base/async/breather.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import type { Clock } from "../../base/time/clock.ts";
import { durationMs } from "../../base/time/duration.ts";
import { requireBoolean, requireKnownKeys } from "../../base/values/options.ts";
import type { BeatOptions } from "../../beat/beat-options.ts";
import { historyMsMax } from "../../beat/compactor.ts";
import { cancelTask } from "../../broker/moves/cancel.ts";
import { deleteRequest } from "../../broker/requests/remove-requests.ts";
import { type StoredSchedule, schedulesIn } from "../../schedule/change-schedule.ts";
import { standingsIn } from "../../schedule/dropped-schedules.ts";
import { readBounded, readInBatches } from "../../store/bounded-reads.ts";
import { PageReader } from "../../store/page-reader.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import { pagesOf, prefixRange } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { callingTask } from "../../task/attempts/attempt-here.ts";
import { TaskNotFoundError, TaskRunningError } from "../../task/failure.ts";
import { cleanUpTrees } from "../../task/indexes/cleanup.ts";
import { dismissFindings, findingsIn } from "../../task/indexes/lasting-findings.ts";
import { idOfTagEntry, UNINDEXED } from "../../task/indexes/tag-index.ts";
import { findingRange } from "../../task/keys/diagnosis-keys.ts";
import { IDENTITY_KEY, SCHEDULES_RANGE, scheduleKey } from "../../task/keys/keyspace.ts";
import { stepTagPrefix, tagPrefix } from "../../task/keys/tag-keys.ts";
import { listAcceptances } from "../../task/nodes/acceptances.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { readRecords, readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps } from "../../task/records/current.ts";
import { isFinal } from "../../task/records/state.ts";
import { markErasure } from "../../task/removal/erasures.ts";
import { tasksAbove } from "../../task/steps/above.ts";
import { requireTag } from "../../task/tags.ts";
import { refusedWithTag, requestsWithTag, type TaggedRequest } from "./erase-requests.ts";
import { type Calls, eraseTask, whyNotRemovable } from "./erase-task.ts";
import { otherWorkflowAdvice } from "./other-workflow.ts";
import {
  type EraseOptions,
  type EraseReport,
  type LeftAdvice,
  type LeftItem,
  type LeftReason,
  leftItem,
  runningWorkflowAdvice,
} from "./report.ts";
import { blankStepResults, type ErasedTree } from "./step-results.ts";
import { type Belonging, type KnownTasks, UnrecordedTags } from "./unrecorded-tags.ts";

/**
 * The number of tasks that are changed at once. They share commits, which must stay small enough
 * not to hold up other work.
 */
const PAGE_SIZE = 48;
/** The report lists at most this many items that were not erased. */
const LEFT_MAX = 1_000;
/** `#blankResults` runs once this many removed workflows have been collected. */
const TREES_MAX = 900;
const POLL_MS_FIRST = 25;
const POLL_MS_MAX = 1_000;
const SCHEDULE_TRIES = 10;
const CANCEL = { reason: "Its tag is being erased" };

/** See `App.erase`. */
export async function erase(
  store: Store,
  app: KnownTasks & { readonly beat: BeatOptions | undefined },
  options: EraseOptions,
): Promise<EraseReport> {
  const { clock, beat } = app;
  requireKnownKeys("erase", options, ["tag", "timeout", "dryRun", "signal"]);
  const tag = requireTag(options.tag);
  const timeoutMs = durationMs("timeout", options.timeout ?? "1m", 0, 86_400_000);
  const dryRun = requireBoolean("dryRun", options.dryRun ?? false);
  // Refuses to go on if a renamed PostgreSQL schema has taken the store's place.
  await store.upkeep?.requireOwnName?.();
  const erasure = new Erasure(store, app, { ...options, tag, dryRun });
  // `markErasure` keeps the task feed from replaying the erased tasks out of the store's history.
  const report = await erasure
    .run(callingTask(), timeoutMs)
    .finally(() => dryRun || markErasure(store, tag));
  const keptMs = await historyMsMax(store, beat);
  return {
    ...report,
    historyUntil: keptMs === undefined ? undefined : new Date(clock.now() + keptMs),
  };
}

class Erasure {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #options: EraseOptions;
  readonly #unrecorded: UnrecordedTags;
  /** By id, the tasks that may belong to the tag, although its index did not have them. */
  readonly #unindexed = new Map<string, Belonging>();
  readonly #report = { removed: 0, removedSchedules: 0, left: [] as LeftItem[], leftCount: 0 };
  /** Removed workflows whose transactional steps may still have results in a user's database. */
  readonly #treesToBlank: ErasedTree[] = [];
  /** The statements that blank those results, for the report. */
  readonly #sql: string[] = [];
  /** Caches the advice for tagged steps of untagged workflows, by the id of the workflow. */
  readonly #advice = new Map<string, LeftAdvice>();
  /** Tasks created after this revision are new arrivals. There are none until the passes begin. */
  #startRevision: Revision = Number.POSITIVE_INFINITY;
  /** If a handler has called `erase`: its top-level task, which must not cancel itself. */
  #caller: string | undefined;

  constructor(store: Store, app: KnownTasks, options: EraseOptions) {
    this.#store = store;
    this.#clock = app.clock;
    this.#unrecorded = new UnrecordedTags(store, app, options.tag);
    this.#options = options;
  }

  async run(
    caller: string | undefined,
    timeoutMs: number,
  ): Promise<Omit<EraseReport, "historyUntil">> {
    const { dryRun, signal } = this.#options;
    signal?.throwIfAborted();
    const callerTask = caller === undefined ? undefined : await readTask(this.#store, caller);
    this.#caller = callerTask?.spec.parent?.root ?? callerTask?.spec.parent?.id ?? caller;
    if (!dryRun) await this.#removeSchedules();
    if (!dryRun) await this.#removeRequests();
    this.#startRevision = await currentRevision(this.#store);
    const startMs = this.#clock.now();
    await this.#searchUnindexed();
    if (!dryRun) await this.#repeatPasses(timeoutMs);
    if (!dryRun) await this.#searchUnindexed(startMs);
    await this.#survey();
    const { leftCount, removed, removedSchedules } = this.#report;
    const sql = this.#sql;
    const remaining = leftCount + (dryRun ? removed + removedSchedules : 0);
    // A dry run has no statements. Its empty `sql` says that a real run may have some: the store
    // has an identity, which `ctx.transaction` puts into its rows.
    const hasSql = dryRun ? removed > 0 && (await this.#store.get(IDENTITY_KEY)) : sql.length > 0;
    return { complete: remaining === 0, ...this.#report, ...(hasSql && { sql }) };
  }

  /** Finds the tag's tasks that its index lacks: all, or those that have changed since then. */
  async #searchUnindexed(sinceMs?: number): Promise<void> {
    for await (const [id, belonging] of this.#unrecorded.search(this.#options.signal, sinceMs)) {
      this.#unindexed.set(id, belonging);
    }
  }

  /** Makes passes until no other is needed. The timeout counts from the end of the first one. */
  async #repeatPasses(timeoutMs: number): Promise<void> {
    let end: number | undefined;
    for (let pauseMs = POLL_MS_FIRST; ; pauseMs *= 2) {
      const needsAnotherPass = await this.#pass().finally(() => this.#blankResults());
      if (!needsAnotherPass) return;
      const now = this.#clock.monotonic();
      end ??= now + timeoutMs;
      if (now >= end) return;
      await this.#clock.sleep(Math.min(pauseMs, POLL_MS_MAX, end - now), this.#options.signal);
    }
  }

  /**
   * Removes the tag's schedules, except those that an app's code declares. Starts over if a
   * schedule has changed meanwhile.
   */
  async #removeSchedules(): Promise<void> {
    for (let tries = 0, again = true; again && tries < SCHEDULE_TRIES; tries += 1) {
      again = false;
      for await (const schedule of this.#schedules()) {
        if (await isDeclared(this.#store, schedule)) continue;
        const key = scheduleKey(schedule.name);
        const guards = [keyUnchanged(key, schedule.revision)];
        const [result] = await this.#store.commit([{ guards, writes: [del(key)] }]);
        if (result?.applied) this.#report.removedSchedules += 1;
        else again = true;
      }
    }
  }

  /** The tag's schedules. `onUnknown` gets the names of those that may belong to it. */
  async *#schedules(onUnknown?: (name: string) => void): AsyncGenerator<StoredSchedule, void> {
    for await (const { entries } of pagesOf(new PageReader(this.#store), SCHEDULES_RANGE)) {
      for (const schedule of schedulesIn(entries)) {
        const belonging = await this.#unrecorded.ofSchedule(schedule.record.definition);
        if (belonging === "belongs") yield schedule;
        else if (belonging === "unknown") onUnknown?.(schedule.name);
      }
    }
  }

  /**
   * Deletes the tag's waiting requests. If one is carried out meanwhile, its task exists before the
   * passes begin, and they erase it.
   */
  async #removeRequests(): Promise<void> {
    const { requests, revision } = await this.#requests();
    const isExempt = ({ task, byUndo, isUnknown }: TaggedRequest) =>
      isUnknown || byUndo || (task !== undefined && this.#whyExempt(task) !== undefined);
    const wanted = requests.filter(
      (request) => request.entry.createRevision <= revision && !isExempt(request),
    );
    const ids = new Set<string>();
    const remove = async ({ entry, id, task, isEvent }: TaggedRequest) => {
      this.#options.signal?.throwIfAborted();
      if ((await deleteRequest(this.#store, entry)) && !task && !isEvent) ids.add(id);
    };
    // Signals and cancels go first. If the enqueue were deleted first, a signal to its task would
    // be refused, and kept as a failed task that lacks the tag.
    const changes = wanted.filter(({ isChange }) => isChange);
    const enqueues = wanted.filter(({ isChange }) => !isChange);
    await mapConcurrent(changes, remove, PAGE_SIZE);
    await mapConcurrent(enqueues, remove, PAGE_SIZE);
    this.#report.removed += ids.size;
  }

  /**
   * Lists the tag's waiting requests. All that were committed before this call have been created in
   * the store by the returned `revision`.
   */
  async #requests(): Promise<{ requests: TaggedRequest[]; revision: Revision }> {
    const { tag, signal } = this.#options;
    const store = this.#store;
    if (!store.inbox) return { requests: [], revision: 0 };
    await store.inbox.requests?.takeIn();
    const revision = await currentRevision(store);
    const waiting = await requestsWithTag(store, tag, this.#unrecorded, signal);
    return { requests: [...waiting, ...(await refusedWithTag(store, tag))], revision };
  }

  /**
   * Makes one pass: cancels the unfinished tasks, and removes the ended ones. Returns whether
   * another pass is needed.
   */
  async #pass(): Promise<boolean> {
    const store = this.#store;
    let needsAnotherPass = false;
    for await (const page of this.#topLevelPages()) {
      const wanted = page.tasks.filter((task) => !this.#whyExempt(task));
      const tasks = await mapConcurrent(wanted, (task) => this.#cancelAndReread(task), PAGE_SIZE);
      const calls = await this.#calls();
      const remove = async (task: StoredTask | undefined, store: Store) => {
        if (!task) return [];
        const reason = await whyNotRemovable(store, task, calls);
        const removed = reason ? [] : await eraseTask(store, task, calls, this.#treesToBlank);
        const goneAt = removed[0]?.[1];
        if (goneAt === undefined) {
          if (!reason || reason === "running") needsAnotherPass = true;
          return [];
        }
        this.#report.removed += 1;
        if (task.spec.hookOf) await dismissFindings(store, task.id, goneAt);
        // The task's failure has started an `onFailed` task, which may be newer than this page.
        if (task.state?.hooks) needsAnotherPass = true;
        return removed;
      };
      const removals = await readBounded(store, tasks, remove, PAGE_SIZE);
      await cleanUpTrees(store, new Map(removals.flat()));
      if (this.#treesToBlank.length >= TREES_MAX) await this.#blankResults();
    }
    return needsAnotherPass;
  }

  /** Blanks the results that the removed workflows' transactional steps have left in SQL rows. */
  async #blankResults(): Promise<void> {
    this.#sql.push(...(await blankStepResults(this.#store, this.#treesToBlank.splice(0))));
  }

  /**
   * Cancels a task unless it has ended or is being cancelled, and returns its current records.
   * Returns `undefined` if it is gone, or its id now belongs to another task.
   */
  async #cancelAndReread(task: StoredTask): Promise<StoredTask | undefined> {
    const { id, state, cancel, createRevision } = task;
    if (cancel || (state && isFinal(state.state))) return task;
    const isSame = (other: StoredTask) => other.createRevision === createRevision;
    try {
      await cancelTask(this.#store, { clock: this.#clock }, id, CANCEL, isSame);
    } catch (error) {
      if (!(error instanceof TaskNotFoundError || error instanceof TaskRunningError)) throw error;
    }
    const current = await readTask(this.#store, id);
    return current && isSame(current) ? current : undefined;
  }

  /**
   * Adds everything that still has the tag to the report. In a dry run, also counts what would be
   * removed.
   */
  async #survey(): Promise<void> {
    const { dryRun, tag } = this.#options;
    // Requests are read before tasks, so that one that becomes a task meanwhile is not missed.
    const requested = new Map((await this.#requests()).requests.map((each) => [each.id, each]));
    for await (const { entries } of pagesOf(new PageReader(this.#store), findingRange())) {
      const found = await findingsIn(this.#store, entries, ({ tags }) => tags?.includes(tag));
      for (const { id, task } of found) if (!task) this.#reportLeft("task", id, "finding");
    }
    const onUnknownSchedule = (name: string) => this.#reportLeft("schedule", name, "tags-unknown");
    for await (const schedule of this.#schedules(onUnknownSchedule)) {
      if (await isDeclared(this.#store, schedule))
        this.#reportLeft("schedule", schedule.name, "declared");
      else if (dryRun) this.#report.removedSchedules += 1;
      else this.#reportLeft("schedule", schedule.name, "new-arrival");
    }
    const onUnknown = (id: string) => {
      requested.delete(id);
      this.#reportLeft("task", id, "tags-unknown");
    };
    for (const pages of [this.#topLevelPages(onUnknown), this.#pages(stepTagPrefix)]) {
      for await (const { tasks, unreadable } of pages) {
        for (const id of unreadable) this.#reportLeft("task", id, "unreadable");
        const calls = await this.#calls();
        for (const task of tasks) {
          requested.delete(task.id);
          const why = this.#whyExempt(task) ?? (await whyNotRemovable(this.#store, task, calls));
          // A real run would remove the task at once, or after it has cancelled it.
          const wouldBeRemoved = why === undefined || why === "running";
          if (dryRun && wouldBeRemoved) this.#report.removed += 1;
          else this.#reportLeft("task", task.id, why ?? "running", await this.#adviceOn(task, why));
        }
      }
    }
    for (const { id, byUndo, isUnknown, isEvent } of requested.values()) {
      if (dryRun && isEvent) continue;
      if (isUnknown) this.#reportLeft("task", id, "tags-unknown");
      else if (dryRun && !byUndo) this.#report.removed += 1;
      else this.#reportLeft("task", id, byUndo ? "enqueued-by-undo" : "new-arrival");
    }
  }

  /**
   * Special advice for a running workflow, or for a step of an untagged workflow. `undefined`
   * selects the standard advice for the reason.
   */
  async #adviceOn(
    { id, spec, state }: StoredTask,
    why: LeftReason | undefined,
  ): Promise<LeftAdvice | undefined> {
    if (why === "running" && hasSteps(state)) return runningWorkflowAdvice(id);
    const [root] = tasksAbove(spec);
    if (root === undefined || this.#report.left.length >= LEFT_MAX) return undefined;
    const advice =
      this.#advice.get(root) ?? (await otherWorkflowAdvice(this.#store, root, this.#options.tag));
    this.#advice.set(root, advice);
    return advice;
  }

  #reportLeft(...item: Parameters<typeof leftItem>): void {
    this.#report.leftCount += 1;
    if (this.#report.left.length < LEFT_MAX) this.#report.left.push(leftItem(...item));
  }

  /** Why the erasure neither cancels nor removes a task; `undefined` for most tasks. */
  #whyExempt({ id, spec, state, createRevision }: StoredTask): LeftReason | undefined {
    if (spec.parent) return "other-workflow";
    if (id === this.#caller) return "caller";
    // The hook of a failed task is erased, however new it is.
    const isNew = createRevision > this.#startRevision && !spec.hookOf;
    const isDone = state?.state === "succeeded" || state?.state === "cancelled";
    if (spec.byUndo && (isNew || !isDone)) return "enqueued-by-undo";
    return isNew ? "new-arrival" : undefined;
  }

  /** The RPC calls that agents have accepted, by task id. */
  async #calls(): Promise<Calls> {
    return Map.groupBy(await listAcceptances(this.#store), ({ id }) => id);
  }

  /**
   * The top-level tasks with the tag. A hook whose commit had no space for the entries of its tags
   * is indexed under `UNINDEXED` instead, so that index is read too.
   */
  async *#topLevelPages(onUnknown?: (id: string) => void) {
    // These come first, so that a task is not missed if a worker gives it the tag meanwhile.
    yield* this.#unindexedPages(onUnknown);
    yield* this.#pages(tagPrefix);
    yield* this.#pages(() => tagPrefix(UNINDEXED));
  }

  /**
   * Yields the tasks of the search that still belong to the tag, and still lack it. With
   * `onUnknown`, it also reads those that may belong to it, and passes their ids.
   */
  async *#unindexedPages(onUnknown?: (id: string) => void) {
    const taskOf = async (id: string, store: Store) => {
      const task = await readTask(store, id);
      const belonging = task && (await this.#unrecorded.ofTask(task));
      if (belonging === "unknown") onUnknown?.(id);
      return task && belonging === "belongs" ? [task] : [];
    };
    const ids = [...this.#unindexed].flatMap(([id, is]) =>
      onUnknown || is === "belongs" ? id : [],
    );
    for await (const found of readInBatches(this.#store, ids, taskOf, PAGE_SIZE)) {
      this.#options.signal?.throwIfAborted();
      yield { tasks: found.flat(), unreadable: [] };
    }
  }

  /**
   * Yields the tasks in one index of the tag, and the ids of those that cannot be decoded. Deletes
   * the index entries of tasks that are gone, unless this is a dry run.
   */
  async *#pages(prefixOf: (tag: string) => string) {
    const { tag, dryRun, signal } = this.#options;
    const reader = new PageReader(this.#store);
    const breather = new Breather(this.#clock);
    for await (const page of pagesOf(reader, prefixRange(prefixOf(tag)), { limit: PAGE_SIZE })) {
      signal?.throwIfAborted();
      const unreadable: string[] = [];
      const gone = new Map<string, Revision>();
      const taskOf = async (entry: Entry, store: Store) => {
        const id = idOfTagEntry(entry);
        const read = id === undefined ? undefined : await readRecords(store, id);
        if (!read || (read.unreadable && !read.task)) unreadable.push(id ?? entry.key);
        else if (!read.task) gone.set(read.id, read.readRevision);
        // The entry is left from an earlier task with this id, gone before this one was created.
        else if (read.task.createRevision > entry.modRevision)
          gone.set(read.id, read.task.createRevision - 1);
        else if (read.task.spec.tags?.includes(tag)) return [read.task];
        return [];
      };
      for await (const found of readInBatches(this.#store, page.entries, taskOf, PAGE_SIZE)) {
        yield { tasks: found.flat(), unreadable: unreadable.splice(0) };
      }
      if (!dryRun) await cleanUpTrees(this.#store, gone);
      // Yield to the event loop from time to time.
      if (breather.isDue) await breather.breathe();
    }
  }
}

/**
 * Whether an app's code still declares a schedule. The declarations of the live processes are read
 * anew for each schedule, because a removal cannot be undone.
 */
async function isDeclared(store: Store, schedule: StoredSchedule): Promise<boolean> {
  if (!schedule.record.declared) return false;
  return (await standingsIn(store)(schedule)) === "wanted";
}
