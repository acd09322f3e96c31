/**
 * Takes care of running tasks that no handler attends to.
 *
 * A task that a node has is adopted when its worker is gone: at once, and without a slot. And after
 * the store was restored from a backup, it may list tasks under this worker that have long ended
 * here. These are adopted or put back like those of a lost worker, but without blame, and the
 * permits that their handlers have given back since are freed again.
 */
import type { Runtime } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { type Adopter, type AtNode, adoption } from "../../broker/moves/adopt.ts";
import { freeUnusedPermits } from "../../broker/moves/permits.ts";
import { readHands, rescueOwn } from "../../broker/moves/rescue-worker.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import { listAll } from "../../coordination/follower.ts";
import type { Session } from "../../coordination/session.ts";
import type { Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { batchOfHandKey, handRange } from "../../task/keys/keyspace.ts";
import { positionOf } from "../../task/records/position.ts";
import type { TakenBatches } from "../take/taken-batches.ts";

const AUDIT_MS = 15_000;

/** Dependencies of {@link Unattended}. */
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
  readonly #wakeup = new Wakeup();
  readonly #adoptions = new Set<Promise<boolean>>();
  /** How often the worker's signals were listed, and how often before the last check of permits. */
  #listings = 0;
  #checkedListings = 1;

  constructor(deps: UnattendedDeps) {
    this.#deps = deps;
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

  /** Audits now. Each call but the first means that the history of the store may be lost. */
  listed(): void {
    this.#listings += 1;
    if (this.#listings > 1) this.#deps.takenBatches.doubt();
    this.#wakeup.wake();
  }

  /** Audits the worker's own entries until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    const { runtime, takenBatches } = this.#deps;
    while (!signal.aborted) {
      if (takenBatches.hasTaken) await this.#audit();
      await this.#wakeup.waitFor(AUDIT_MS, runtime.clock, signal);
    }
  }

  async #audit(): Promise<void> {
    const { store, runtime, worker, takenBatches } = this.#deps;
    const listings = this.#listings;
    // Before the list, which must not be older than their last outcomes.
    const { doubted } = takenBatches;
    const { entries, revision } = await listAll(store, handRange(worker));
    for (const { key, ids } of readHands(entries)) {
      const batch = batchOfHandKey(key);
      if (batch === undefined) continue;
      const strays = ids.filter((id) => !takenBatches.attends(batch, id));
      if (strays.length === 0) continue;
      const own = { worker, batch, since: revision, adopter: this };
      const rest = (await rescueOwn(store, runtime, own, strays))
        ? takenBatches.leftOver(batch)
        : [];
      if (rest.length > 0) await store.commit(rest);
    }
    for (const { batch, ids } of doubted) {
      const own = { worker, batch, since: revision, adopter: this };
      if (await rescueOwn(store, runtime, own, ids)) takenBatches.checked(batch);
    }
    if (listings <= this.#checkedListings) return;
    const isUsed = (id: string, batch = 0) =>
      takenBatches.attends(batch, id) || takenBatches.has(id);
    await freeUnusedPermits(store, worker, isUsed);
    this.#checkedListings = listings;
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
