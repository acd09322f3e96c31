/**
 * The last step when a worker stops or has lost its lease: it gives back its permits and closes its
 * session.
 *
 * Other workers free the permits of a worker whose session is gone. So while a handler with permits
 * is still running, because it outlasts the drain or its timeout, the session stays open. The
 * worker counts as stopped meanwhile, and its record says that it serves no queue and has no slot.
 * The session closes when the last such handler ends. None of this keeps the process alive.
 *
 * If the process exits at any time before that, its exit hook revokes the lease. To other
 * workers that is a crash like any other. If the process is killed, the lease expires.
 *
 * The lease also has to expire if the worker holds a task whose previous worker died. Otherwise
 * each restart of a crash loop would take that task again, and use up its losses within seconds.
 */

import { within } from "../base/async/within.ts";
import { beforeProcessEnds } from "../base/process/last-acts.ts";
import { type Clock, isSystemClock } from "../base/time/clock.ts";
import { exitedPart, forgetInFlightPart } from "../broker/moves/rescue.ts";
import type { Session } from "../coordination/session.ts";
import type { Store } from "../store/store.ts";
import type { Attempt } from "../task/attempts/attempt.ts";
import { lentKey, refusedKey } from "../task/processes/stopping-key.ts";
import type { WorkerRecord } from "../task/records/member-records.ts";
import { encodeRecord } from "../task/records/records.ts";
import type { PermitView } from "./take/limits/permit-view.ts";

interface DepartureDeps {
  readonly store: Store;
  readonly clock: Clock;
  readonly worker: string;
  readonly session: Session;
  /** The record with which the session was opened. */
  readonly record: WorkerRecord;
  readonly permits: Pick<PermitView, "close">;
}

/** Ends the session of one life of a worker, but not before the handlers that hold permits. */
export class Departure {
  readonly #deps: DepartureDeps;
  readonly #permitHolders = new Set<Promise<void>>();
  /** The number of its tasks that have lost a worker before. */
  #lostBefore = 0;
  #pending: Promise<void> | undefined;
  #forgetExit: (() => void) | undefined;

  constructor(deps: DepartureDeps) {
    this.#deps = deps;
  }

  /** Set if {@link leave} had to keep the session open; resolves when it is closed. */
  get pending(): Promise<void> | undefined {
    return this.#pending;
  }

  /** From now on, the end of the process also ends the session; see {@link Session.endNow}. */
  leaveAtExit(): void {
    const { session, clock, worker } = this.#deps;
    if (!isSystemClock(clock)) return;
    this.#forgetExit = beforeProcessEnds(() =>
      this.#lostBefore > 0
        ? session.writeNow(exitedPart(worker, session.alive()))
        : session.endNow(),
    );
  }

  /** Until the result is called, once, an exit of the process leaves the lease to expire. */
  keepLeaseAtExit(): () => void {
    this.#lostBefore += 1;
    return () => {
      this.#lostBefore -= 1;
    };
  }

  /** Notes an attempt. `run` resolves when its handler has ended. */
  note({ state, lent }: Attempt, run: Promise<void>): void {
    if (!lent?.length && !state.permits && !state.kept) return;
    this.#permitHolders.add(run);
    void run.then(() => this.#permitHolders.delete(run));
  }

  /**
   * Closes the session, or arranges for that without waiting. `wasRefused`: a take was refused in
   * this life. Never rejects.
   */
  async leave(wasRefused: boolean): Promise<void> {
    const { session, record } = this.#deps;
    if (this.#permitHolders.size === 0 || session.lost.aborted) return this.#close(wasRefused);
    const ended = within(Promise.all(this.#permitHolders), { signals: [session.lost] });
    this.#pending = ended.then(() => this.#close(wasRefused));
    await session.put(encodeRecord({ ...record, queues: [], concurrency: 0 })).catch(() => {});
  }

  async #close(wasRefused: boolean): Promise<void> {
    const { store, worker, session, permits } = this.#deps;
    const hasLeft = await permits.close(session.lost.aborted);
    this.#forgetExit?.();
    await session.close().catch(() => {});
    // Deleted after the session: before, a refused take still in flight could yet succeed.
    const done = [
      ...(wasRefused ? [refusedKey(worker)] : []),
      ...(hasLeft ? [lentKey(worker)] : []),
    ].map((key) => forgetInFlightPart(key, worker));
    if (done.length > 0) await store.commit(done).catch(() => {});
  }
}
