/**
 * Gives the tasks of vanished workers back (see `broker/moves/rescue-worker.ts`).
 *
 * When a worker's key under `worker/` goes, the worker that rendezvous hashing prefers rescues its
 * tasks at once; the others follow one to two seconds later if anything is left. Every rescue is
 * guarded by the worker's absence and by the task's fence. So several rescuers and a late outcome
 * of the vanished worker do no harm: only one of their writes succeeds.
 *
 * Every 10 to 20 seconds the entries under `hand/` and `signal/` are compared with the live
 * workers. This finds tasks of workers that vanished unseen or whose rescuer died half-way. The
 * leading Beat does the same, in case there is no worker at all.
 */
import type { LoopWorld } from "../../base/loop.ts";
import { Wakeup } from "../../base/wakeup.ts";
import type { Adopter } from "../../broker/moves/adopt.ts";
import { rescueWorker, workersWithTraces } from "../../broker/moves/rescue-worker.ts";
import type { Store } from "../../store/store.ts";
import type { WorkerRecord } from "../../task/records/member-records.ts";
import type { Roster } from "./roster.ts";

const AUDIT_MS = 10_000;
const SECOND_MS = 1_000;

/** Rescues the tasks of vanished workers. */
export class Rescuer {
  readonly #store: Store;
  readonly #world: LoopWorld;
  readonly #self: string;
  readonly #roster: Roster;
  readonly #adopter: Adopter;
  readonly #wakeup = new Wakeup();
  /** Vanished workers, when to rescue their tasks, and their last records if they were seen. */
  readonly #vanished = new Map<string, { readonly at: number; readonly known?: WorkerRecord }>();

  constructor(store: Store, world: LoopWorld, self: string, roster: Roster, adopter: Adopter) {
    this.#adopter = adopter;
    this.#store = store;
    this.#world = world;
    this.#self = self;
    this.#roster = roster;
  }

  /** Schedules the rescue for a worker that is gone. */
  vanished(worker: string, known?: WorkerRecord): void {
    const wait = this.#roster.prefersRescue(worker)
      ? 0
      : SECOND_MS * (1 + this.#world.random.next());
    const at = this.#world.clock.monotonic() + wait;
    this.#vanished.set(worker, { at, ...(known && { known }) });
    this.#wakeup.ring();
  }

  /** Rescues until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    let auditAt = 0;
    while (!signal.aborted) {
      const now = this.#world.clock.monotonic();
      if (now >= auditAt) {
        await this.#audit();
        auditAt = now + AUDIT_MS * (1 + this.#world.random.next());
      }
      for (const [worker, { at, known }] of this.#vanished) {
        if (at > now) continue;
        // Does nothing if the worker is alive and the roster cannot read its record, or not yet.
        const who = { worker, by: this.#self, known, adopter: this.#adopter };
        await rescueWorker(this.#store, this.#world, who, signal);
        this.#vanished.delete(worker);
      }
      const next = Math.min(auditAt, ...Array.from(this.#vanished.values(), ({ at }) => at));
      await this.#wakeup.waitFor(Math.max(0, next - now), this.#world.clock, signal);
    }
  }

  /** Finds workers that have left entries but have no key. */
  async #audit(): Promise<void> {
    for await (const worker of workersWithTraces(this.#store)) {
      if (!this.#roster.has(worker) && !this.#vanished.has(worker)) this.vanished(worker);
    }
  }
}
