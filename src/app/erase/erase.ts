/**
 * Erases a tag: first its schedules, then its waiting requests, then its tasks.
 *
 * A pass goes through the tag's index page by page. It cancels the tasks that have not ended, and
 * removes the others with their entries, so the next pass reads only what is left. Passes repeat
 * while there is something to wait for. The report comes from a last pass that changes no task, so
 * `complete` is what the store shows, not what the call believes it has done.
 *
 * The call keeps no state, and every change is guarded by the task as it was judged. So it can be
 * interrupted, repeated, and run twice at once. It needs no payload, and so no codec.
 */

import { Breather } from "../../base/async/breather.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { groupBy } from "../../base/collections/group-by.ts";
import type { Clock } from "../../base/time/clock.ts";
import { durationMs } from "../../base/time/duration.ts";
import { requireBoolean, requireKnownKeys } from "../../base/values/options.ts";
import type { BeatOptions } from "../../beat/beat-options.ts";
import { historyMsMax } from "../../beat/compactor.ts";
import { declaredIn } from "../../broker/declarations/live-declarers.ts";
import { cancelTask } from "../../broker/moves/cancel.ts";
import { deleteRequest } from "../../broker/requests/remove-requests.ts";
import { type StoredSchedule, schedulesIn } from "../../schedule/change-schedule.ts";
import { isDropped } from "../../schedule/dropped-schedules.ts";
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
import { type Calls, eraseTask, whyKept } from "./erase-task.ts";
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

/** Tasks that are changed at once. They share commits, which stay small enough for other work. */
const PAGE = 48;
const LEFT_MAX = 1_000;
/** Removed trees whose results are blanked together. */
const TREES_MAX = 900;
const POLL_MS_FIRST = 25;
const POLL_MS_MAX = 1_000;
const SCHEDULE_TRIES = 10;
const CANCEL = { reason: "Its tag is being erased" };

/** See `App.erase`. */
export async function erase(
  store: Store,
  { clock, beat }: { readonly clock: Clock; readonly beat: BeatOptions | undefined },
  options: EraseOptions,
): Promise<EraseReport> {
  requireKnownKeys("erase", options, ["tag", "timeout", "dryRun", "signal"]);
  const tag = requireTag(options.tag);
  const timeoutMs = durationMs("timeout", options.timeout ?? "1m", 0, 86_400_000);
  const dryRun = requireBoolean("dryRun", options.dryRun ?? false);
  await store.upkeep?.requireOwnName?.();
  const erasure = new Erasure(store, clock, { ...options, tag, dryRun });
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
  readonly #report = { removed: 0, removedSchedules: 0, left: [] as LeftItem[], leftCount: 0 };
  /** Removed trees whose results of transactional steps are not blanked yet. */
  readonly #trees: ErasedTree[] = [];
  readonly #sql: string[] = [];
  /** By the ids of the workflows without the tag that have steps with it. */
  readonly #advice = new Map<string, LeftAdvice>();
  /** Tasks from after this revision are new arrivals. */
  #startRevision: Revision = 0;
  /** The top-level task from which the call comes. */
  #caller: string | undefined;

  constructor(store: Store, clock: Clock, options: EraseOptions) {
    this.#store = store;
    this.#clock = clock;
    this.#options = options;
  }

  async run(
    caller: string | undefined,
    timeoutMs: number,
  ): Promise<Omit<EraseReport, "historyUntil">> {
    const { dryRun, signal } = this.#options;
    signal?.throwIfAborted();
    const own = caller === undefined ? undefined : await readTask(this.#store, caller);
    this.#caller = own?.spec.parent?.root ?? own?.spec.parent?.id ?? caller;
    if (!dryRun) await this.#removeSchedules();
    if (!dryRun) await this.#removeRequests();
    this.#startRevision = await currentRevision(this.#store);
    let end: number | undefined;
    const pass = () => this.#pass().finally(() => this.#blankResults());
    for (let ms = POLL_MS_FIRST; !dryRun && (await pass()); ms *= 2) {
      const now = this.#clock.monotonic();
      end ??= now + timeoutMs;
      if (now >= end) break;
      await this.#clock.sleep(Math.min(ms, POLL_MS_MAX, end - now), signal);
    }
    await this.#survey();
    const { leftCount, removed, removedSchedules } = this.#report;
    const sql = this.#sql;
    const remaining = leftCount + (dryRun ? removed + removedSchedules : 0);
    const hasSql = dryRun ? removed > 0 && (await this.#store.get(IDENTITY_KEY)) : sql.length > 0;
    return { complete: remaining === 0, ...this.#report, ...(hasSql && { sql }) };
  }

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

  async *#schedules(): AsyncGenerator<StoredSchedule, void> {
    const { tag } = this.#options;
    for await (const { entries } of pagesOf(new PageReader(this.#store), SCHEDULES_RANGE)) {
      yield* schedulesIn(entries).filter(({ record }) => record.definition.tags?.includes(tag));
    }
  }

  /** A request that is carried out meanwhile makes its task before the erasure of tasks begins. */
  async #removeRequests(): Promise<void> {
    const { requests, revision } = await this.#requests();
    const isSpared = ({ task, byUndo }: TaggedRequest) =>
      byUndo || (task !== undefined && this.#whySpared(task, Infinity) !== undefined);
    const wanted = requests.filter(
      (request) => request.entry.createRevision <= revision && !isSpared(request),
    );
    const ids = new Set<string>();
    const remove = async ({ entry, id, task }: TaggedRequest) => {
      this.#options.signal?.throwIfAborted();
      if ((await deleteRequest(this.#store, entry)) && !task) ids.add(id);
    };
    // Without its task, a signal would be refused, and kept as a failed task that lacks the tag.
    const changes = wanted.filter(({ isChange }) => isChange);
    const enqueues = wanted.filter(({ isChange }) => !isChange);
    await mapConcurrent(changes, remove, PAGE);
    await mapConcurrent(enqueues, remove, PAGE);
    this.#report.removed += ids.size;
  }

  /** The tag's waiting requests, and a revision at which those from before the call had keys. */
  async #requests(): Promise<{ requests: TaggedRequest[]; revision: Revision }> {
    const { tag, signal } = this.#options;
    const store = this.#store;
    if (!store.inbox) return { requests: [], revision: 0 };
    await store.inbox.requests?.takeIn();
    const revision = await currentRevision(store);
    const waiting = await requestsWithTag(store, tag, signal);
    return { requests: [...waiting, ...(await refusedWithTag(store, tag))], revision };
  }

  /** Cancels and removes. Returns whether some task has yet to end. */
  async #pass(): Promise<boolean> {
    const store = this.#store;
    let waits = false;
    for await (const page of this.#topLevelPages()) {
      const wanted = page.tasks.filter((task) => !this.#whySpared(task));
      const tasks = await mapConcurrent(wanted, (task) => this.#cancelled(task), PAGE);
      const calls = await this.#calls();
      const remove = async (task: StoredTask | undefined, store: Store) => {
        if (!task) return [];
        const reason = await whyKept(store, task, calls);
        const gone = reason ? [] : await eraseTask(store, task, calls, this.#trees);
        if (gone.length > 0) this.#report.removed += 1;
        else if (!reason || reason === "running") waits = true;
        if (gone.length > 0 && task.spec.hookOf) await dismissFindings(store, task.id);
        // Its hook may be newer than this page.
        if (gone.length > 0 && task.state?.hooks) waits = true;
        return gone;
      };
      await cleanUpTrees(store, new Map((await readBounded(store, tasks, remove, PAGE)).flat()));
      if (this.#trees.length >= TREES_MAX) await this.#blankResults();
    }
    return waits;
  }

  async #blankResults(): Promise<void> {
    this.#sql.push(...(await blankStepResults(this.#store, this.#trees.splice(0))));
  }

  /** Cancels a task, and reads it again; `undefined` if it is gone. */
  async #cancelled(task: StoredTask): Promise<StoredTask | undefined> {
    const { id, state, cancel, createRevision } = task;
    if (cancel || (state && isFinal(state.state))) return task;
    const isSame = (other: StoredTask) => other.createRevision === createRevision;
    try {
      await cancelTask(this.#store, { clock: this.#clock }, id, CANCEL, isSame);
    } catch (error) {
      if (!(error instanceof TaskNotFoundError || error instanceof TaskRunningError)) throw error;
    }
    const now = await readTask(this.#store, id);
    return now && isSame(now) ? now : undefined;
  }

  /** Reports what has the tag now. */
  async #survey(): Promise<void> {
    const { dryRun, tag } = this.#options;
    // Requests are read first, so that none turns into a task unseen.
    const requested = new Map((await this.#requests()).requests.map((each) => [each.id, each]));
    for await (const { entries } of pagesOf(new PageReader(this.#store), findingRange())) {
      const found = await findingsIn(this.#store, entries, ({ tags }) => tags?.includes(tag));
      for (const { id, task } of found) if (!task) this.#reportLeft("task", id, "finding");
    }
    for await (const schedule of this.#schedules()) {
      if (await isDeclared(this.#store, schedule))
        this.#reportLeft("schedule", schedule.name, "declared");
      else if (dryRun) this.#report.removedSchedules += 1;
      else this.#reportLeft("schedule", schedule.name, "new-arrival");
    }
    for (const pages of [this.#topLevelPages(), this.#pages(stepTagPrefix)]) {
      for await (const { tasks, unreadable } of pages) {
        for (const id of unreadable) this.#reportLeft("task", id, "unreadable");
        const calls = await this.#calls();
        for (const task of tasks) {
          requested.delete(task.id);
          const why = this.#whySpared(task) ?? (await whyKept(this.#store, task, calls));
          if (dryRun && (why ?? "running") === "running") this.#report.removed += 1;
          else this.#reportLeft("task", task.id, why ?? "running", await this.#adviceOn(task, why));
        }
      }
    }
    for (const { id, byUndo } of requested.values()) {
      if (dryRun && !byUndo) this.#report.removed += 1;
      else this.#reportLeft("task", id, byUndo ? "enqueued-by-undo" : "new-arrival");
    }
  }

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

  /** Why a task must not even be cancelled. */
  #whySpared(
    { id, spec, state, createRevision }: StoredTask,
    begin = this.#startRevision,
  ): LeftReason | undefined {
    if (spec.parent) return "other-workflow";
    if (id === this.#caller) return "caller";
    const isNew = createRevision > begin && !spec.hookOf;
    const isDone = state?.state === "succeeded" || state?.state === "cancelled";
    if (spec.byUndo && (isNew || !isDone)) return "enqueued-by-undo";
    return isNew ? "new-arrival" : undefined;
  }

  async #calls(): Promise<Calls> {
    return groupBy(await listAcceptances(this.#store), ({ id }) => id);
  }

  async *#topLevelPages() {
    yield* this.#pages(tagPrefix);
    yield* this.#pages(() => tagPrefix(UNINDEXED));
  }

  /** The tasks in an index of the tag. Cleans up after those that are gone. */
  async *#pages(prefixOf: (tag: string) => string) {
    const { tag, dryRun, signal } = this.#options;
    const reader = new PageReader(this.#store);
    const breather = new Breather(this.#clock);
    for await (const page of pagesOf(reader, prefixRange(prefixOf(tag)), { limit: PAGE })) {
      signal?.throwIfAborted();
      const unreadable: string[] = [];
      const gone = new Map<string, Revision>();
      const taskOf = async (entry: Entry, store: Store) => {
        const id = idOfTagEntry(entry);
        const read = id === undefined ? undefined : await readRecords(store, id);
        if (!read || (read.unreadable && !read.task)) unreadable.push(id ?? entry.key);
        else if (!read.task) gone.set(read.id, read.readRevision);
        else if (read.task.createRevision > entry.modRevision)
          gone.set(read.id, read.task.createRevision - 1);
        else if (read.task.spec.tags?.includes(tag)) return [read.task];
        return [];
      };
      for await (const found of readInBatches(this.#store, page.entries, taskOf, PAGE)) {
        yield { tasks: found.flat(), unreadable: unreadable.splice(0) };
      }
      if (!dryRun) await cleanUpTrees(this.#store, gone);
      if (breather.isDue) await breather.breathe();
    }
  }
}

/** Reads the declarers anew for each schedule, because a removal cannot be undone. */
async function isDeclared(store: Store, schedule: StoredSchedule): Promise<boolean> {
  return schedule.record.declared !== undefined && !(await isDropped(schedule, declaredIn(store)));
}
