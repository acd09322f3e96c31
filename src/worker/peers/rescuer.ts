/**
 * Every worker runs this loop to rescue the tasks of workers that have died
 * (`broker/moves/rescue-worker.ts`).
 *
 * The *roster*, this worker's view of all live workers, reports when a worker's key has vanished. A
 * hash picks one worker to rescue its tasks at once. The others follow about a second later, in
 * case anything is left. Each write of a rescue applies only if the worker is still absent and the
 * task is unchanged. So several rescuers and a late outcome of the vanished worker do no harm: only
 * one of their writes succeeds.
 *
 * An *audit* finds workers that vanished unseen, or whose rescuer died half-way. It compares the
 * live workers with those that have lists of running tasks (`hand/`) or notifications (`signal/`)
 * in the store. It runs every 10 to 20 seconds unless nothing has changed, and after a gap in the
 * roster's watch. The leading Beat audits too, in case there is no worker at all.
 *
 * A begun task with `atMostOnce` cannot be requeued, only failed. So it may be *spared* for a grace
 * period, in case its worker has only lost its lease (`broker/moves/rescue-grace.ts`). Such a
 * worker writes a *claim* under `reclaimed/` to keep its tasks. The rescue is repeated when the
 * grace ends, and whenever the claim changes.
 */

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
import type { WorkerRecord } from "../../task/records/process-records.ts";
import type { Roster } from "./roster.ts";

const AUDIT_MS = 10_000;
/** When the other workers try the rescue. The docs promise it within 2 s, including its writes. */
const BACKUP_DELAY_MS = { min: 1_000, jitter: 500 };

interface RescuerDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly worker: string;
  readonly session: Session;
  readonly roster: Roster;
  /** Continues an attempt in this worker instead of requeueing it, if an agent has its call. */
  readonly adopter: Adopter;
  /** This worker has just registered anew, because it lost its lease in an outage of the store. */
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
  readonly #hasSpared = Promise.withResolvers<void>();
  readonly #audits: AuditWhenChanged;
  #nextAuditAt = 0;

  constructor(deps: RescuerDeps) {
    this.#deps = deps;
    const ranges = [prefixRange(PREFIX.hand), prefixRange(PREFIX.signal)];
    this.#audits = new AuditWhenChanged(deps.store, deps.runtime.clock, ranges);
    this.#startedAt = deps.runtime.clock.monotonic();
  }

  /** The time until the last grace ends; `undefined` if all spared tasks have been claimed back. */
  get graceLeftMs(): number | undefined {
    const ends = [...this.#spared.keys()].flatMap((worker) => this.#vanished.get(worker)?.at ?? []);
    return ends.length > 0 ? Math.max(...ends) - this.#deps.runtime.clock.monotonic() : undefined;
  }

  /** Schedules the rescue for a worker that is gone. `known` is its last record, if seen. */
  vanished(worker: string, known: WorkerRecord | undefined = this.#spared.get(worker)): void {
    const wait = this.#deps.roster.prefersRescue(worker)
      ? 0
      : BACKUP_DELAY_MS.min + BACKUP_DELAY_MS.jitter * this.#deps.runtime.random.next();
    const at = this.#deps.runtime.clock.monotonic() + wait;
    this.#vanished.set(worker, { at, ...(known && { known }) });
    this.#audits.require();
    this.#wakeup.wake();
  }

  /**
   * Called when the roster has read all workers afresh, and so may have missed some that came and
   * went. Audits at once, except just after the start, which has an audit anyway.
   */
  rosterListed(): void {
    const now = this.#deps.runtime.clock.monotonic();
    if (now - this.#startedAt < BACKUP_DELAY_MS.min) return;
    this.#nextAuditAt = now;
    this.#audits.require();
    this.#wakeup.wake();
  }

  /** Rescues until `signal` aborts; throws what the store throws. */
  async run(signal: AbortSignal): Promise<void> {
    for (let isFirst = true; !signal.aborted; isFirst = false) {
      const now = this.#deps.runtime.clock.monotonic();
      if (isFirst || now >= this.#nextAuditAt) {
        this.#nextAuditAt = now + AUDIT_MS * (1 + this.#deps.runtime.random.next());
        // The first audit opens no watches, which would delay the worker's start.
        if (isFirst) await this.#audit();
        else await this.#audits.run(signal, () => this.#audit());
      }
      for (const [worker, { at }] of this.#vanished) {
        if (at <= now) await this.#rescue(worker, signal);
      }
      const next = Math.min(
        this.#nextAuditAt,
        ...Array.from(this.#vanished.values(), ({ at }) => at),
      );
      await this.#wakeup.waitFor(Math.max(0, next - now), this.#deps.runtime.clock, signal);
    }
  }

  /** Waits until a task is first spared, then watches the claims; throws what the store throws. */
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

  /** Rescues the tasks of one worker, and schedules another try if some of them were spared. */
  async #rescue(worker: string, signal: AbortSignal): Promise<void> {
    const { store, runtime, worker: by, adopter, session } = this.#deps;
    const scheduled = this.#vanished.get(worker);
    const known = scheduled?.known;
    const sinceOutageMs = () => this.#sinceOutageMs(known !== undefined);
    // If an outage explains the loss, the tasks are not blamed for it. Allow two leases: a
    // restarted etcd renews all leases, so a key may outlast the outage by a whole lease.
    const isAfterOutage = this.#sinceOutageMs(true) < 2 * session.lease.ttlMs;
    // The worker may be alive, with a record that the roster cannot read or has not seen yet.
    // `rescueWorker` then does nothing.
    const who = { worker, by, known, adopter, sinceOutageMs, isAfterOutage };
    const retryInMs = await rescueWorker(store, runtime, who, signal);
    if (retryInMs === undefined) this.#spared.delete(worker);
    else {
      this.#spared.set(worker, known);
      this.#hasSpared.resolve();
      // The claim has changed during the rescue, and `vanished` has scheduled another one.
      if (this.#vanished.get(worker) !== scheduled) return;
    }
    // `undefined`: nothing was spared. `Infinity`: try again only when the claim changes.
    if (retryInMs === undefined || retryInMs === Infinity) this.#vanished.delete(worker);
    else this.#vanished.set(worker, { ...scheduled, at: runtime.clock.monotonic() + retryInMs });
  }

  /**
   * The time since the store may last have been unreachable, from which the grace counts. If this
   * worker never saw the other one alive, or has itself come back from an outage, it assumes an
   * outage just before its own start.
   */
  #sinceOutageMs(wasSeenAlive: boolean): number {
    const { session, runtime, followsOutage } = this.#deps;
    if (wasSeenAlive && !followsOutage) return session.sinceOutageMs();
    return Math.min(session.sinceOutageMs(), runtime.clock.monotonic() - this.#startedAt);
  }

  /**
   * Schedules a rescue for each worker that has left entries in the store but is not alive. Returns
   * `Infinity`, because only a change makes another audit necessary.
   */
  async #audit(): Promise<number> {
    for await (const worker of workersWithTraces(this.#deps.store)) {
      if (!this.#deps.roster.has(worker) && !this.#vanished.has(worker)) this.vanished(worker);
    }
    return Number.POSITIVE_INFINITY;
  }
}
