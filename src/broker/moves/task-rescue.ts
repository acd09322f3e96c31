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
import type { Guard, Part } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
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
import { readParent } from "./parent-update.ts";
import { orphanPart, rescuePart } from "./rescue.ts";
import type { RescueGrace } from "./rescue-grace.ts";
import { isSuspect, type Remains } from "./suspects.ts";

const PARTS_AT_ONCE = 40;
const TRIES_MAX = 5;

/** What is known of the worker whose tasks are rescued. */
export interface TaskRescueFacts {
  readonly worker: string;
  /** If set, only the tasks that the worker took in this batch are rescued; see `state.hand`. */
  readonly batch?: number;
  /** The id of the worker that rescues. */
  readonly by: string;
  readonly adopter?: Adopter;
  /** Added to every commit: the condition under which the worker's tasks may be taken from it. */
  readonly from: Guard;
  /** What the worker held when it vanished, from which `suspects.ts` assigns the blame. */
  readonly remains: Remains;
  /** The calls that agents had accepted when the rescue began. */
  readonly accepted: readonly Acceptance[];
  /** Absent if the worker rescues its own tasks. */
  readonly grace?: RescueGrace;
  /** The rescuer has just seen an outage of the store, which explains the loss of the worker. */
  readonly isAfterOutage?: boolean;
}

/** A task that becomes pending or ends, with the commit that does so. */
interface Returned {
  readonly id: string;
  readonly part: Part;
  readonly state: "pending" | "failed" | "cancelled";
}

/** What is to happen to one task: it is returned, or adopted because an agent has its call. */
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

  /**
   * Decides about each task that still runs under the worker, in the order of `ids`, and commits
   * that. Decides again about each task that has changed since it was read. Returns false if some
   * tasks were still changing after the last try.
   *
   * `before` gets each batch of first decisions, and the number of tasks that come after it.
   */
  async run(
    ids: readonly string[],
    before?: (rescues: readonly Rescue[], later: number) => Promise<void>,
  ): Promise<boolean> {
    let open = ids;
    for (let tries = 0; open.length > 0 && tries < TRIES_MAX; tries += 1) {
      const find = publishedOnce(this.#store);
      const judge = (id: string, store: Store) => this.#judge(store, id, find);
      const refused: string[] = [];
      let later = open.length;
      for await (const judged of readInBatches(this.#store, open, judge)) {
        const rescues = judged.filter((rescue) => rescue !== undefined);
        later -= judged.length;
        if (tries === 0) await before?.(rescues, later);
        refused.push(...(await this.#perform(rescues)));
      }
      open = refused;
    }
    return open.length === 0;
  }

  /** Returns the ids of the tasks that must be judged again. */
  async #perform(rescues: readonly Rescue[]): Promise<string[]> {
    const atNodes = rescues.flatMap((each) => ("atNode" in each ? [each.atNode] : []));
    const refused = (await mapConcurrent(atNodes, (each) => this.#adopt(each))).flat();
    const returned = rescues.filter((each) => "part" in each);
    for (let index = 0; index < returned.length; index += PARTS_AT_ONCE) {
      refused.push(...(await this.#commit(returned.slice(index, index + PARTS_AT_ONCE))));
    }
    return refused;
  }

  async #judge(store: Store, id: string, find: FindPublished): Promise<Rescue | undefined> {
    const { worker, batch, by, from, remains, accepted, grace } = this.#facts;
    const read = await readRecords(store, id);
    const { task, state, stateRevision: modRevision } = read;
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
    // A workflow that records a step between two losses is not what kills its workers, so its
    // earlier losses are forgiven. The state was last written when the attempt took the task or
    // recorded its first step, so any step that was recorded since then is this attempt's.
    const hasProgressed =
      isWorkflowLostBefore(state) && (await hasStoredStepSince(store, id, modRevision));
    const known = { ...facts, parent, hasProgressed, seeds: usesSeeds(store) };
    const rescue = (of: StoredTask) => rescuePart(entry, state, of, known);
    // Only a failure starts a hook, so only then is the published definition read for one.
    const plain = rescue(task);
    const { part: moved, state: next } =
      plain.state === "failed" ? rescue(await withPublishedHook(store, task, find)) : plain;
    // A task keeps its permits while an agent may still run its call; "none" says that none does.
    const calls = accepted.some((call) => call.id === id) ? undefined : "none";
    const part = await holdingPermits(store, { ...task, calls }, moved);
    return { id, part: state.began && grace ? grace.unlessReclaimed(part) : part, state: next };
  }

  /** Adopts the task if this worker can run it. Returns its id if it must be judged again. */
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

/** Whether the task has steps, and earlier losses of its worker count against it. */
function isWorkflowLostBefore(state: StateRecord): boolean {
  return hasSteps(state) && lossesOf(state) > 0;
}

/**
 * How long the task is kept if the rescue ends it. Most tasks become pending and need no retention,
 * so the queue's settings are read only for the others.
 */
async function retentionOf(store: Store, task: StoredTask): Promise<RetentionRecord> {
  const { spec, state, cancel } = task;
  const becomesPending = !cancel && !state?.began && !isSuspect(state ?? {});
  if (becomesPending) return DEFAULT_RETENTION;
  return readRetention(store, spec, positionOf(spec, state).queue);
}
