/**
 * The last step when a worker stops or has lost its lease: it gives back its *permits* (its shares
 * of limits), and closes its *session*, the leased key that shows it to be alive.
 *
 * Normally `leave` closes the session at once. But other workers free the permits of a worker whose
 * session is gone. So if a handler with permits is still running, because it has outlasted the
 * drain or its timeout, the session stays open until the last such handler ends. Meanwhile the
 * worker counts as stopped, and its record lists no queue and no slot. This wait does not keep the
 * process alive.
 *
 * If the process exits before the session is closed, an exit hook revokes the lease. Other workers
 * see a crash, and requeue the tasks at once. If the process is killed, the lease expires instead.
 *
 * The exit hook does not revoke the lease while the worker holds a task whose previous worker died.
 * That task may be causing the crashes. Each restart of a crash loop would take it again, and
 * within seconds it would have lost as many workers as a task may.
 */

import { within } from "../base/async/within.ts";
import { beforeProcessEnds } from "../base/process/exit-hooks.ts";
import { type Clock, isSystemClock } from "../base/time/clock.ts";
import { deleteInFlightPart, exitedPart } from "../broker/moves/rescue.ts";
import type { Session } from "../coordination/session.ts";
import type { Store } from "../store/store.ts";
import type { Attempt } from "../task/attempts/attempt.ts";
import { lentKey } from "../task/processes/stopping-key.ts";
import type { WorkerRecord } from "../task/records/process-records.ts";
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

/** Closes one session of a worker, but not before the handlers that hold permits have ended. */
export class Departure {
  /** Set if {@link leave} had to keep the session open; resolves when it is closed. */
  pending: Promise<void> | undefined;
  readonly #deps: DepartureDeps;
  /** One promise for each running handler that holds permits. */
  readonly #permitHolders = new Set<Promise<void>>();
  /** How many of this worker's tasks have lost a worker before. */
  #previouslyLostTasks = 0;
  #removeExitHook: (() => void) | undefined;

  constructor(deps: DepartureDeps) {
    this.#deps = deps;
  }

  /**
   * Installs the exit hook, which ends the session when the process exits. While the lease has to
   * expire instead, the hook only records the exit. A worker on a test's clock gets no hook.
   */
  leaveAtExit(): void {
    const { session, clock, worker } = this.#deps;
    if (!isSystemClock(clock)) return;
    this.#removeExitHook = beforeProcessEnds(() =>
      this.#previouslyLostTasks > 0
        ? session.writeNow(exitedPart(worker, session.alive()))
        : session.endNow(),
    );
  }

  /**
   * Called for a task that has lost a worker before. Until the returned function is called, once,
   * an exit of the process leaves the lease to expire.
   */
  keepLeaseAtExit(): () => void {
    this.#previouslyLostTasks += 1;
    return () => {
      this.#previouslyLostTasks -= 1;
    };
  }

  /**
   * Tracks an attempt if it holds permits: its own, those that its task `kept` from earlier
   * attempts, or those that the worker has `lent` it. `run` resolves when its handler has ended.
   */
  note({ state, lent }: Attempt, run: Promise<void>): void {
    if (!lent?.length && !state.permits && !state.kept) return;
    this.#permitHolders.add(run);
    void run.then(() => this.#permitHolders.delete(run));
  }

  /**
   * Closes the session. If handlers with permits still run, it sets {@link pending} and returns
   * without waiting for them. Never rejects.
   *
   * `statusKeys`: the keys that this worker's takes have left behind, which have to be deleted.
   */
  async leave(statusKeys: readonly string[]): Promise<void> {
    const { session, record } = this.#deps;
    if (this.#permitHolders.size === 0 || session.lost.aborted) return this.#close(statusKeys);
    const ended = within(Promise.all(this.#permitHolders), { signals: [session.lost] });
    this.pending = ended.then(() => this.#close(statusKeys));
    await session.put(encodeRecord({ ...record, queues: [], concurrency: 0 })).catch(() => {});
  }

  async #close(statusKeys: readonly string[]): Promise<void> {
    const { store, worker, session, permits } = this.#deps;
    const hasReturnedPermits = await permits.close(session.lost.aborted);
    this.#removeExitHook?.();
    await session.close().catch(() => {});
    // Delete the worker's status keys only after its session. Until then, `refusedKey` keeps a
    // delayed copy of a refused take from succeeding. `lentKey` tells rescuers to look for the
    // worker's permits, so it stays unless all were returned.
    const deletions = [...statusKeys, ...(hasReturnedPermits ? [lentKey(worker)] : [])].map((key) =>
      deleteInFlightPart(key, worker),
    );
    if (deletions.length > 0) await store.commit(deletions).catch(() => {});
  }
}
