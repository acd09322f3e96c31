/**
 * Takes care of tasks that the store shows as running although no handler attends to them. That
 * happens in two ways.
 *
 * A worker may die while an agent runs its task's call. This worker then adopts the attempt: it
 * records itself as the task's worker, and continues the attempt at once, without a slot.
 *
 * And a *take*, the commit by which a worker starts pending tasks, may report a failure although
 * the store has applied it. Each take stores an *in-flight list* that names its tasks. So a
 * periodic audit compares this worker's lists with the tasks that it really runs. The others are
 * adopted or requeued like those of a dead worker, but the loss does not count against them.
 */
import { pause, type Runtime } from "../../base/async/loop.ts";
import { type AdoptableTask, type Adopter, buildAdoption } from "../../broker/moves/adopt.ts";
import {
  decodeInFlightLists,
  rescueOwn,
  unlessRelisted,
} from "../../broker/moves/rescue-worker.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import { listAll } from "../../coordination/follower.ts";
import { QuietRanges } from "../../coordination/quiet-ranges.ts";
import type { Session } from "../../coordination/session.ts";
import type { Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { batchOfInFlightKey, inFlightRange } from "../../task/keys/keyspace.ts";
import { positionOf } from "../../task/records/position.ts";
import type { TakenBatches } from "../take/taken-batches.ts";

const AUDIT_MS = 15_000;

interface UnattendedDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly worker: string;
  readonly session: Session;
  /** Numbers this worker's takes, and knows which of their tasks it runs. */
  readonly takenBatches: TakenBatches;
  /** Whether this worker runs tasks of a name from a queue, and is not stopping. */
  serves(name: string, queue: string): boolean;
  /** Runs an adopted attempt. */
  run(attempt: Attempt): void;
}

/** Finds and adopts running tasks for one worker. */
export class Unattended implements Adopter {
  readonly #deps: UnattendedDeps;
  readonly #adoptions = new Set<Promise<boolean>>();
  /** Lets the audit skip its read while the worker is known to have no in-flight list. */
  readonly #inFlightWatch: QuietRanges;

  constructor(deps: UnattendedDeps) {
    this.#deps = deps;
    this.#inFlightWatch = new QuietRanges(deps.store, [inFlightRange(deps.worker)]);
  }

  /** Whether this worker could adopt the task. */
  serves({ task: { spec }, state }: AdoptableTask): boolean {
    return this.#deps.serves(spec.name, positionOf(spec, state).queue);
  }

  /** Adopts a task whose call an agent has accepted. Resolves to whether this worker got it. */
  adopt(found: AdoptableTask): Promise<boolean> {
    const adopting = this.#adopt(found);
    this.#adoptions.add(adopting);
    return adopting.finally(() => this.#adoptions.delete(adopting));
  }

  /** Resolves when no adoption is under way. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#adoptions);
  }

  /** Audits the worker's in-flight lists until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    const { runtime, takenBatches } = this.#deps;
    while (!signal.aborted) {
      if (takenBatches.hasTaken) await this.#audit(signal);
      await pause(runtime, AUDIT_MS, signal);
    }
  }

  async #audit(signal: AbortSignal): Promise<void> {
    if (this.#inFlightWatch.areQuiet) return;
    const { store, runtime, worker, takenBatches } = this.#deps;
    const { entries, revision } = await listAll(store, inFlightRange(worker));
    // The range also has status keys of the worker, which have no batch number.
    const hasBatch = entries.some(({ key }) => batchOfInFlightKey(key) !== undefined);
    if (!hasBatch) this.#inFlightWatch.readAt(revision, signal);
    for (const list of decodeInFlightLists(entries)) {
      const batch = batchOfInFlightKey(list.key);
      if (batch === undefined) continue;
      const unattendedIds = list.ids.filter((id) => !takenBatches.attends(batch, id));
      if (unattendedIds.length === 0) continue;
      const own = { worker, batch, adopter: this };
      const isRescued = await rescueOwn(store, runtime, own, unattendedIds);
      // Delete the list if none of its tasks runs here any more.
      const deletions = isRescued ? takenBatches.leftOver(batch) : [];
      if (deletions.length > 0)
        await store.commit(deletions.map((each) => unlessRelisted(each, list)));
    }
  }

  async #adopt(found: AdoptableTask): Promise<boolean> {
    const { store, runtime, worker, session, takenBatches, run } = this.#deps;
    if (!this.serves(found)) return false;
    // An adoption counts as a take of one task. `hand` is the number of its batch.
    const hand = takenBatches.begin();
    const by = { worker, alive: session.alive(), hand, at: runtime.clock.now() };
    const { part, attempt } = buildAdoption(found, by);
    const [result] = await commitUntilKnown(store, [part], runtime, session.lost);
    takenBatches.taken(hand, result?.applied ? [found.task.id] : []);
    if (result?.applied) run(attempt(result.revision));
    return result?.applied === true;
  }
}
