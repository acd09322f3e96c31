/**
 * Takes care of running tasks that no handler attends to.
 *
 * If a worker dies while an agent runs its task's call, this worker *adopts* the attempt and
 * continues it: at once, and without a slot. And if a take has failed although a copy of it was
 * applied, the store lists tasks under this worker that it does not run. These are adopted or put
 * back like those of a lost worker, but without blame.
 */
import { pause, type Runtime } from "../../base/async/loop.ts";
import { type Adopter, type AtNode, adoption } from "../../broker/moves/adopt.ts";
import { readLists, rescueOwn } from "../../broker/moves/rescue-worker.ts";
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
  /** Quiet while the worker is known to have no batch in the store. */
  readonly #inFlight: QuietRanges;

  constructor(deps: UnattendedDeps) {
    this.#deps = deps;
    this.#inFlight = new QuietRanges(deps.store, [inFlightRange(deps.worker)]);
  }

  serves({ task: { spec }, state }: AtNode): boolean {
    return this.#deps.serves(spec.name, positionOf(spec, state).queue);
  }

  adopt(found: AtNode): Promise<boolean> {
    const adopting = this.#adopt(found);
    this.#adoptions.add(adopting);
    return adopting.finally(() => this.#adoptions.delete(adopting));
  }

  /** Resolves when no adoption is under way. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#adoptions);
  }

  /** Audits the worker's own entries until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    const { runtime, takenBatches } = this.#deps;
    while (!signal.aborted) {
      if (takenBatches.hasTaken) await this.#audit(signal);
      await pause(runtime, AUDIT_MS, signal);
    }
  }

  async #audit(signal: AbortSignal): Promise<void> {
    if (this.#inFlight.areQuiet) return;
    const { store, runtime, worker, takenBatches } = this.#deps;
    const { entries, revision } = await listAll(store, inFlightRange(worker));
    const hasBatch = entries.some(({ key }) => batchOfInFlightKey(key) !== undefined);
    if (!hasBatch) this.#inFlight.readAt(revision, signal);
    for (const { key, ids } of readLists(entries)) {
      const batch = batchOfInFlightKey(key);
      if (batch === undefined) continue;
      const strays = ids.filter((id) => !takenBatches.attends(batch, id));
      if (strays.length === 0) continue;
      const own = { worker, batch, adopter: this };
      const isRescued = await rescueOwn(store, runtime, own, strays);
      const rest = isRescued ? takenBatches.leftOver(batch) : [];
      if (rest.length > 0) await store.commit(rest);
    }
  }

  async #adopt(found: AtNode): Promise<boolean> {
    const { store, runtime, worker, session, takenBatches, run } = this.#deps;
    if (!this.serves(found)) return false;
    const hand = takenBatches.begin();
    const by = { worker, alive: session.alive(), hand, at: runtime.clock.now() };
    const { part, attempt } = adoption(found, by);
    const [result] = await commitUntilKnown(store, [part], runtime, session.lost);
    takenBatches.taken(hand, result?.applied ? [found.task.id] : []);
    if (result?.applied) run(attempt(result.revision));
    return result?.applied === true;
  }
}
