/**
 * Decides and commits what happens to running tasks that their worker does not run any more.
 *
 * The first of these cases applies to each task:
 *
 * 1. Its records cannot be read, as when a newer release wrote them: the task is left unchanged.
 * 2. An agent has accepted its call: a live worker adopts the attempt (`adopt.ts`). To requeue the
 *    task could start the work a second time while the agent still does it.
 * 3. It has begun under `atMostOnce`, and its worker may only have lost its lease: the task is left
 *    to that worker for now (`rescue-grace.ts`).
 * 4. Otherwise `rescue.ts` makes the task pending, or ends it if it must not run again.
 *
 * Several workers may rescue the same tasks at once. Each commit is guarded by the state that was
 * read, so only one of them applies.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { publish } from "../../base/events/events.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { readInBatches } from "../../store/bounded-reads.ts";
import type { Guard } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { stateAsRead } from "../../task/changes/change.ts";
import { DEFAULT_RETENTION } from "../../task/define/enqueue-options.ts";
import { type FindPublished, publishedOnce } from "../../task/enqueue/published-definition.ts";
import type { Acceptance } from "../../task/nodes/acceptances.ts";
import { usesSeeds } from "../../task/processes/known-layout.ts";
import { readRecords, type StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, lossesOf } from "../../task/records/current.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { hasStoredStepSince } from "../../task/steps/step-record.ts";
import { holdingPermits } from "../limits/held-permits.ts";
import { type AdoptableTask, type Adopter, asAdoptable } from "./adopt.ts";
import { withPublishedHook } from "./hook.ts";
import { readParent } from "./parent-update.ts";
import { damagedSpecPart, type RescuePart, type RescueScope, rescuePart } from "./rescue.ts";
import type { RescueGrace } from "./rescue-grace.ts";
import { readTaskRetention } from "./retention.ts";
import { isSuspect } from "./suspects.ts";

const PARTS_AT_ONCE = 40;
const TRIES_MAX = 5;

/** Whose tasks are rescued, and what is known about that worker. */
interface TaskRescueOptions extends RescueScope {
  readonly worker: string;
  /** If set, only the tasks that the worker took in the batch with this number are rescued. */
  readonly batch?: number;
  readonly adopter?: Adopter;
  /** Added to every commit: the condition under which the worker's tasks may be taken from it. */
  readonly guard: Guard;
  /** The calls that agents had accepted when the rescue began. */
  readonly calls: readonly Acceptance[];
  /** Absent if the worker rescues its own tasks. */
  readonly grace?: RescueGrace;
}

type Move = RescuePart & { readonly id: string };

/** What is to happen to one task: a part requeues or ends it, or the rescuer adopts it. */
export type Rescue = Move | { readonly id: string; readonly adoptable: AdoptableTask };

/** The rescue of one worker's tasks. */
export class TaskRescue {
  /** Tasks left unchanged: spared, unreadable, or in an agent call that the rescuer can't adopt. */
  readonly skippedIds: Set<string> = new Set();
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #options: TaskRescueOptions;

  constructor(store: Store, runtime: Runtime, options: TaskRescueOptions) {
    this.#store = store;
    this.#runtime = runtime;
    this.#options = options;
  }

  /**
   * Decides about each task that still runs under the worker, in the order of `ids`, and commits
   * that. Decides again about each task that has changed since it was read. Returns false if some
   * tasks were still changing after the last try.
   *
   * In the first try, `onDecided` gets each batch of decisions before it is committed.
   */
  async run(
    ids: readonly string[],
    onDecided?: (rescues: readonly Rescue[], undecidedCount: number) => Promise<void>,
  ): Promise<boolean> {
    let openIds = ids;
    for (let tries = 0; openIds.length > 0 && tries < TRIES_MAX; tries += 1) {
      const findDefinition = publishedOnce(this.#store);
      const decide = (id: string, store: Store) => this.#decide(store, id, findDefinition);
      const refusedIds: string[] = [];
      let undecidedCount = openIds.length;
      for await (const decisions of readInBatches(this.#store, openIds, decide)) {
        const rescues = decisions.filter((rescue) => rescue !== undefined);
        undecidedCount -= decisions.length;
        if (tries === 0) await onDecided?.(rescues, undecidedCount);
        refusedIds.push(...(await this.#perform(rescues)));
      }
      openIds = refusedIds;
    }
    return openIds.length === 0;
  }

  /** Chooses among the four cases. `undefined` if the task is skipped, or needs no rescue. */
  async #decide(store: Store, id: string, find: FindPublished): Promise<Rescue | undefined> {
    const { worker, batch, guard, calls, grace } = this.#options;
    const read = await readRecords(store, id);
    const { task, state, unreadable } = read;
    if (unreadable === "newer" || unreadable === "damaged-state") return this.#skip(id);
    if (state?.state !== "running" || state.worker !== worker) return undefined;
    // `hand` is the number of the batch in which the task was taken.
    if (batch !== undefined && state.hand !== batch) return undefined;
    const base = { at: this.#runtime.clock.now(), guards: [guard, stateAsRead(read)] };
    if (!task) {
      const context = { ...base, failedMs: DEFAULT_RETENTION.failedMs };
      // The lost attempt may have written a log.
      return { id, part: damagedSpecPart(id, state, context, { logged: 1 }), state: "failed" };
    }
    const adoptable = asAdoptable(task, state, calls);
    if (adoptable) return { id, adoptable };
    // Once an `atMostOnce` task has begun, `began` is the lease time of its worker.
    if (state.began && (await grace?.trySpare(task, state.began))) return this.#skip(id);
    return this.#requeueOrEnd(store, { ...task, id, state }, base, find);
  }

  async #requeueOrEnd(
    store: Store,
    task: StoredTask & { readonly state: StateRecord },
    base: { readonly at: number; readonly guards: readonly Guard[] },
    find: FindPublished,
  ): Promise<Move> {
    const { id, spec, state, cancel, stateRevision } = task;
    const { calls, grace } = this.#options;
    // Most tasks become pending and need no retention, so their queue's settings are not read.
    const mayEnd = cancel || state.began || isSuspect(state);
    const { failedMs } = mayEnd ? await readTaskRetention(store, task) : DEFAULT_RETENTION;
    const parent = await readParent(store, spec);
    // A workflow that kills its workers reaches the same step each time, and records nothing new.
    // The state was last written when the attempt took the task or recorded its first step, so any
    // step that was recorded since then is this attempt's. The ends of child tasks do not count.
    const isWorkflowLostBefore = hasSteps(state) && lossesOf(state) > 0;
    const hasProgressed =
      isWorkflowLostBefore && (await hasStoredStepSince(store, id, stateRevision));
    const context = { ...base, failedMs, parent, hasProgressed, seeds: usesSeeds(store) };
    let rescue = rescuePart(task, state, this.#options, context);
    // Only a failure starts a hook, so only then is the published definition read for one.
    if (rescue.state === "failed") {
      const withHook = await withPublishedHook(store, task, find);
      rescue = rescuePart(withHook, state, this.#options, context);
    }
    // A task keeps its permits while an agent may still run its call.
    const hasNoCall = !calls.some((call) => call.id === id);
    const owner = hasNoCall ? ({ spec, state, calls: "none" } as const) : task;
    const part = await holdingPermits(store, owner, rescue.part);
    const guarded = state.began && grace ? grace.unlessReclaimed(part) : part;
    return { id, part: guarded, state: rescue.state };
  }

  #skip(id: string): undefined {
    this.skippedIds.add(id);
  }

  /** Returns the ids of the tasks that have changed, and must be decided again. */
  async #perform(rescues: readonly Rescue[]): Promise<string[]> {
    const adoptables = rescues.flatMap((each) => ("adoptable" in each ? [each.adoptable] : []));
    const refusedIds = (await mapConcurrent(adoptables, (each) => this.#adopt(each))).flat();
    const moves = rescues.filter((each) => "part" in each);
    for (let index = 0; index < moves.length; index += PARTS_AT_ONCE) {
      refusedIds.push(...(await this.#commit(moves.slice(index, index + PARTS_AT_ONCE))));
    }
    return refusedIds;
  }

  /** Adopts the task if this worker can run it. Returns its id if it has changed. */
  async #adopt(adoptable: AdoptableTask): Promise<string[]> {
    const { adopter } = this.#options;
    const { id } = adoptable.task;
    if (adopter?.serves(adoptable)) return (await adopter.adopt(adoptable)) ? [] : [id];
    this.#skip(id);
    return [];
  }

  /** Returns the ids of refused tasks, which have changed or were rescued by another worker. */
  async #commit(moves: readonly Move[]): Promise<string[]> {
    const { worker, by } = this.#options;
    const parts = moves.map(({ part }) => part);
    const applied = await commitEach(this.#store, parts);
    return moves.flatMap(({ id, state }, index) => {
      if (!applied[index]) return [id];
      publish("etask:task:rescued", { id, from: worker, by, state });
      return [];
    });
  }
}
