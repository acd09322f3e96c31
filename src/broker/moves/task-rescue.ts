/** Decides and commits what happens to running tasks that their worker does not run any more. */

import { inLanes } from "../../base/async/lanes.ts";
import type { Runtime } from "../../base/async/loop.ts";
import { publish } from "../../base/events/events.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import type { Guard, Part } from "../../store/part.ts";
import { requireSince } from "../../store/read-since.ts";
import type { Revision, Store } from "../../store/store.ts";
import { DEFAULT_RETENTION } from "../../task/define/enqueue-options.ts";
import { type FindPublished, publishedOnce } from "../../task/enqueue/published-definition.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { Acceptance } from "../../task/nodes/acceptances.ts";
import { usesSeeds } from "../../task/processes/known-layout.ts";
import { readRecords, type StoredTask } from "../../task/read/task-reader.ts";
import { hasSteps, lossesOf } from "../../task/records/current.ts";
import { positionOf } from "../../task/records/position.ts";
import type { RetentionRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { hasStoredStepSince } from "../../task/steps/step-record.ts";
import { holdingPermits } from "../limits/held-permits.ts";
import { readRetention } from "../queues/queue-settings.ts";
import { type Adopter, type AtNode, atNode } from "./adopt.ts";
import { withPublishedHook } from "./hook.ts";
import { readParent } from "./parent-news.ts";
import { orphanPart, rescuePart } from "./rescue.ts";
import type { RescueGrace } from "./rescue-grace.ts";
import { isSuspect, type Remains } from "./suspects.ts";

const PARTS_AT_ONCE = 40;
const TRIES_MAX = 5;

/** What is known of the worker whose tasks are rescued. */
export interface TaskRescueFacts {
  readonly worker: string;
  /** If set, only the tasks of this batch are rescued. */
  readonly batch?: number;
  /** The rescuer. */
  readonly by: string;
  readonly adopter?: Adopter;
  /** Reads older than this prove nothing. */
  readonly since: Revision;
  /** Guards each part. */
  readonly from: Guard;
  readonly remains: Remains;
  /** The calls that agents had accepted at `since`. */
  readonly accepted: readonly Acceptance[];
  /** Absent if the worker rescues its own tasks. */
  readonly grace?: RescueGrace;
  /** The rescuer has just seen an outage of the store, which explains the loss of the worker. */
  readonly isAfterOutage?: boolean;
}

/** A task that is put back or ended. */
interface Returned {
  readonly id: string;
  readonly part: Part;
  readonly state: "pending" | "failed" | "cancelled";
}

/** What is to happen to one task. */
export type Rescue = Returned | { readonly id: string; readonly atNode: AtNode };

/** The rescue of one worker's tasks. */
export class TaskRescue {
  /** Tasks left unchanged: spared, unreadable, or in an agent call that the rescuer can't adopt. */
  readonly left: Set<string> = new Set();
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #facts: TaskRescueFacts;

  constructor(store: Store, runtime: Runtime, facts: TaskRescueFacts) {
    this.#store = store;
    this.#runtime = runtime;
    this.#facts = facts;
  }

  /** Decides about each task that still runs under the worker, in the order of `ids`. */
  async judge(ids: readonly string[]): Promise<Rescue[]> {
    const find = publishedOnce(this.#store);
    const rescues = await inLanes(ids, (id) => this.#judge(id, find));
    return rescues.filter((rescue) => rescue !== undefined);
  }

  /**
   * Commits the decisions, and decides again where a task has changed. False if any kept changing.
   */
  async perform(rescues: readonly Rescue[]): Promise<boolean> {
    let left = rescues;
    for (let tries = 0; left.length > 0 && tries < TRIES_MAX; tries += 1) {
      const held = left.flatMap((each) => ("atNode" in each ? [each.atNode] : []));
      const refused = (await inLanes(held, (each) => this.#adopt(each))).flat();
      const returned = left.filter((each) => "part" in each);
      for (let index = 0; index < returned.length; index += PARTS_AT_ONCE) {
        refused.push(...(await this.#commit(returned.slice(index, index + PARTS_AT_ONCE))));
      }
      left = await this.judge(refused);
    }
    return left.length === 0;
  }

  async #judge(id: string, find: FindPublished): Promise<Rescue | undefined> {
    const store = this.#store;
    const { worker, batch, by, since, from, remains, accepted, grace } = this.#facts;
    const read = await readRecords(store, id);
    const { task, state, stateRevision: modRevision, readRevision } = read;
    requireSince(since, readRevision);
    if (read.unreadable === "newer" || read.unreadable === "damaged-state") {
      this.left.add(id);
      return undefined;
    }
    if (state?.state !== "running" || state.worker !== worker) return undefined;
    if (batch !== undefined && state.hand !== batch) return undefined;
    const at = this.#runtime.clock.now();
    const { isAfterOutage = false } = this.#facts;
    const facts = { at, by, from, failedMs: DEFAULT_RETENTION.failedMs, remains, isAfterOutage };
    const entry = { key: taskKey(id, "state"), modRevision };
    // A task with a damaged spec may still have a state.
    if (!task) return { id, part: orphanPart(entry, id, state, facts), state: "failed" };
    const held = atNode(task, state, accepted);
    if (held) return { id, atNode: held };
    if (state.began && (await grace?.spares(task, state.began))) {
      this.left.add(id);
      return undefined;
    }
    facts.failedMs = (await retentionOf(store, task)).failedMs;
    const parent = await readParent(store, task.spec);
    // The state was last written when the attempt took the task or recorded its first step, so
    // steps recorded since then are this attempt's.
    const gotOn = hasCounted(state) && (await hasStoredStepSince(store, id, modRevision, since));
    const known = { ...facts, parent, gotOn, seeds: usesSeeds(store) };
    const rescue = (of: StoredTask) => rescuePart(entry, state, of, known);
    const plain = rescue(task);
    const { part: moved, state: next } =
      plain.state === "failed" ? rescue(await withPublishedHook(store, task, find)) : plain;
    const calls = accepted.some((call) => call.id === id) ? undefined : "none";
    const part = await holdingPermits(store, { ...task, stateRevision: since, calls }, moved);
    return { id, part: state.began && grace ? grace.unlessReclaimed(part) : part, state: next };
  }

  /** Returns the id if the task has changed. */
  async #adopt(held: AtNode): Promise<string[]> {
    const { adopter } = this.#facts;
    if (adopter?.serves(held)) return (await adopter.adopt(held)) ? [] : [held.task.id];
    this.left.add(held.task.id);
    return [];
  }

  /** Returns the ids of refused tasks, which have changed or were rescued by another worker. */
  async #commit(rescues: readonly Returned[]): Promise<string[]> {
    const { worker: from, by } = this.#facts;
    const parts = rescues.map(({ part }) => part);
    const applied = await commitEach(this.#store, parts);
    return rescues.flatMap(({ id, state }, index) => {
      if (!applied[index]) return [id];
      publish("etask:task:rescued", { id, from, by, state });
      return [];
    });
  }
}

/** Whether the steps of the lost attempt matter: only for a workflow that was lost before. */
function hasCounted(state: StateRecord): boolean {
  return hasSteps(state) && lossesOf(state) > 0;
}

/** Reads the queue's settings only for tasks that may end now, which are few. */
async function retentionOf(store: Store, task: StoredTask): Promise<RetentionRecord> {
  const { spec, state, cancel } = task;
  const goesOn = !cancel && !state?.began && !isSuspect(state ?? {});
  if (goesOn) return DEFAULT_RETENTION;
  return readRetention(store, spec, positionOf(spec, state).queue);
}
