/**
 * Gives the tasks of vanished workers back (see `broker/moves/rescue-worker.ts`).
 *
 * When a worker's key under `worker/` goes, the worker that rendezvous hashing prefers rescues its
 * tasks at once; the others follow about a second later if anything is left. Every rescue is
 * guarded by the worker's absence and by the task's fence. So several rescuers and a late outcome
 * of the vanished worker do no harm: only one of their writes succeeds.
 *
 * Every 10 to 20 seconds, and after a gap in the roster, the entries under `hand/` and `signal/`
 * are compared with the live workers. This finds tasks of workers that vanished unseen or whose
 * rescuer died half-way. The leading Beat does the same, in case there is no worker at all. The
 * audit is skipped while neither the entries nor the workers change.
 *
 * Tasks with `atMostOnce` may be *spared* for a grace period, in case their worker comes back
 * (`broker/moves/rescue-grace.ts`). Their rescue is repeated when their grace ends, and whenever
 * their worker's key under `reclaimed/` changes.
 */

import { createDeferred } from "../../base/async/deferred.ts";
import type { Runtime } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { within } from "../../base/async/within.ts";
import type { Adopter } from "../../broker/moves/adopt.ts";
import { rescueWorker, workersWithTraces } from "../../broker/moves/rescue-worker.ts";
import { follow } from "../../coordination/follower.ts";
import type { Session } from "../../coordination/session.ts";
import { prefixRange } from "../../store/range.ts";
import type { Store, WatchBatch } from "../../store/store.ts";
import { PREFIX } from "../../task/keys/families.ts";
import { nameOfKey, RECLAIMED_RANGE } from "../../task/keys/keyspace.ts";
import { AuditWhenChanged } from "../../task/read/audit-when-changed.ts";
import type { WorkerRecord } from "../../task/records/member-records.ts";
import type { Roster } from "./roster.ts";

const AUDIT_MS = 10_000;
/** When the other workers follow. The rest of the manual's 2 s is for the rescue itself. */
const FOLLOW_MS = { min: 1_000, jitter: 500 };

interface RescuerDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly worker: string;
  readonly session: Session;
  readonly roster: Roster;
  readonly adopter: Adopter;
  /** The previous life of this worker ended in an outage of the store. */
  readonly followsOutage: boolean;
}

/** Rescues the tasks of vanished workers. */
export class Rescuer {
  readonly #deps: RescuerDeps;
  readonly #startedAt: number;
  readonly #wakeup = new Wakeup();
  /** Vanished workers, when to rescue their tasks, and their last records if they were seen. */
  readonly #vanished = new Map<string, { readonly at: number; readonly known?: WorkerRecord }>();
  /** The vanished workers whose tasks were spared, with their last records. */
  readonly #spared = new Map<string, WorkerRecord | undefined>();
  readonly #hasSpared = createDeferred<void>();
  readonly #audits: AuditWhenChanged;
  #auditAt = 0;

  constructor(deps: RescuerDeps) {
    this.#deps = deps;
    const ranges = [prefixRange(PREFIX.hand), prefixRange(PREFIX.signal)];
    this.#audits = new AuditWhenChanged(deps.store, deps.runtime.clock, ranges);
    this.#startedAt = deps.runtime.clock.monotonic();
  }

  /** Schedules the rescue for a worker that is gone. */
  vanished(worker: string, known: WorkerRecord | undefined = this.#spared.get(worker)): void {
    const wait = this.#deps.roster.prefersRescue(worker)
      ? 0
      : FOLLOW_MS.min + FOLLOW_MS.jitter * this.#deps.runtime.random.next();
    const at = this.#deps.runtime.clock.monotonic() + wait;
    this.#vanished.set(worker, { at, ...(known && { known }) });
    this.#audits.require();
    this.#wakeup.wake();
  }

  /** Looks for workers that the roster has missed. At the start, the first audit does that. */
  rosterListed(): void {
    const now = this.#deps.runtime.clock.monotonic();
    if (now - this.#startedAt < FOLLOW_MS.min) return;
    this.#auditAt = now;
    this.#audits.require();
    this.#wakeup.wake();
  }

  /** Rescues until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    for (let isFirst = true; !signal.aborted; isFirst = false) {
      const now = this.#deps.runtime.clock.monotonic();
      if (isFirst || now >= this.#auditAt) {
        this.#auditAt = now + AUDIT_MS * (1 + this.#deps.runtime.random.next());
        // The first audit opens no watches, which would delay the worker's start.
        if (isFirst) await this.#audit();
        else await this.#audits.run(signal, () => this.#audit());
      }
      for (const [worker, { at }] of this.#vanished) {
        if (at <= now) await this.#rescue(worker, signal);
      }
      const next = Math.min(this.#auditAt, ...Array.from(this.#vanished.values(), ({ at }) => at));
      await this.#wakeup.waitFor(Math.max(0, next - now), this.#deps.runtime.clock, signal);
    }
  }

  /** Follows the claims from the first spared task on; throws what the store throws. */
  async followClaims(signal: AbortSignal): Promise<void> {
    await within(this.#hasSpared.promise, { signals: [signal] });
    const sink = {
      reset: () => {
        for (const worker of this.#spared.keys()) this.#claimChanged(worker);
      },
      apply: ({ events }: WatchBatch) => {
        for (const { key } of events) this.#claimChanged(nameOfKey(key));
      },
    };
    await follow(this.#deps.store, RECLAIMED_RANGE, sink, signal);
  }

  #claimChanged(worker: string): void {
    this.vanished(worker, this.#vanished.get(worker)?.known);
  }

  async #rescue(worker: string, signal: AbortSignal): Promise<void> {
    const { store, runtime, worker: by, adopter, session } = this.#deps;
    const due = this.#vanished.get(worker);
    const known = due?.known;
    const sinceOutageMs = () => this.#sinceOutageMs(known !== undefined);
    // A restarted etcd renews all leases, so a key may outlast the outage by a whole lease.
    const isAfterOutage = this.#sinceOutageMs(true) < 2 * session.lease.ttlMs;
    // Does nothing if the worker is alive and the roster cannot read its record, or not yet.
    const who = { worker, by, known, adopter, sinceOutageMs, isAfterOutage };
    const retryInMs = await rescueWorker(store, runtime, who, signal);
    if (retryInMs === undefined) this.#spared.delete(worker);
    else {
      this.#spared.set(worker, known);
      this.#hasSpared.resolve();
      // Its claim has changed since it was read.
      if (this.#vanished.get(worker) !== due) return;
    }
    if (retryInMs === undefined || retryInMs === Infinity) this.#vanished.delete(worker);
    else this.#vanished.set(worker, { ...due, at: runtime.clock.monotonic() + retryInMs });
  }

  /** A worker that was gone before this one started may have lost its lease in an outage. */
  #sinceOutageMs(wasSeenAlive: boolean): number {
    const { session, runtime, followsOutage } = this.#deps;
    if (wasSeenAlive && !followsOutage) return session.sinceOutageMs();
    return Math.min(session.sinceOutageMs(), runtime.clock.monotonic() - this.#startedAt);
  }

  /** Finds workers that have left entries but have no key. */
  async #audit(): Promise<number> {
    for await (const worker of workersWithTraces(this.#deps.store)) {
      if (!this.#deps.roster.has(worker) && !this.#vanished.has(worker)) this.vanished(worker);
    }
    return Number.POSITIVE_INFINITY;
  }
}
