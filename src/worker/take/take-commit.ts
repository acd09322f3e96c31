/**
 * Carries out one take: the commit that makes several waiting tasks run under this worker. Each of
 * them has a `Reservation`.
 *
 * The take charges the tasks' budgets and commits. The store accepts or refuses each task
 * separately, and the reservation is then started or released:
 *
 * - The task was taken: its reservation starts it.
 * - It has left its queue, usually for another worker: the reservation is released.
 * - It does not fit its budget, or its queue's settings have changed: the reservation is released,
 *   and the task keeps waiting.
 * - It lacks a permit, or its workflow has ended: the task is in doubt. These causes may go away,
 *   and a delayed duplicate of the commit could then take the task after all. `settleRefused` rules
 *   that out and finds which of the three cases above holds, while the other tasks already run.
 *
 * A commit whose answer was lost is sent again, until the answer is known or the worker has lost
 * its session. In the second case, another worker rescues whatever was taken. If the commit fails
 * for another reason, its tasks are offered again after a pause, and the worker's audit of its
 * in-flight lists finds those that an earlier copy of the commit has taken.
 */
import { pause } from "../../base/async/loop.ts";
import { publish } from "../../base/events/events.ts";
import { settleRefused } from "../../broker/moves/refused-takes.ts";
import { isSuspect } from "../../broker/moves/suspects.ts";
import {
  type HeldBack,
  mayApplyLater,
  type ReadyEntry,
  type TakeBatch,
  type TakingWorker,
  takeBatch,
} from "../../broker/moves/take.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import type { Session } from "../../coordination/session.ts";
import type { Part } from "../../store/part.ts";
import type { PartResult, Revision, Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import type { Arbiter } from "./arbiter/arbiter.ts";
import type { EndedTrees } from "./ended-trees.ts";
import type { QueueSettings } from "./queue-settings.ts";
import type { Reservation, ReservationDeps } from "./reservation.ts";
import type { TakeGuards } from "./take-guards.ts";
import type { TakenBatches } from "./taken-batches.ts";

const FAILED_PAUSE_MS = 1_000;

/** Dependencies of a {@link TakeCommit}. */
export interface TakeCommitDeps extends ReservationDeps {
  readonly store: Store;
  readonly session: Session;
  readonly settings: QueueSettings;
  readonly guards: TakeGuards;
  readonly takenBatches: TakenBatches;
  readonly endedTrees: EndedTrees;
  readonly arbiter: Arbiter;
}

interface Answered {
  /** This worker's id, and the guards under which it sent the take. */
  readonly taker: TakingWorker;
  /** The number of the take's in-flight list, by which others rescue its tasks. */
  readonly listId: number;
  readonly take: TakeBatch;
  readonly results: readonly PartResult[];
}

/** Takes tasks whose reservations have occupied their slots. */
export class TakeCommit {
  readonly #deps: TakeCommitDeps;
  readonly #reservations: readonly Reservation[];
  readonly #pickedAt: number;
  /**
   * By queue, the revision of the settings under which the tasks were chosen. The commit requires
   * these revisions, even if newer settings arrive while the budgets are charged.
   */
  readonly #pickedUnder = new Map<string, Revision>();
  /** The same for the paused task types. */
  readonly #typesRevision: Revision | undefined;

  constructor(deps: TakeCommitDeps, reservations: readonly Reservation[]) {
    this.#deps = deps;
    this.#reservations = reservations;
    this.#pickedAt = deps.runtime.clock.monotonic();
    this.#typesRevision = deps.settings.typesRevision;
    for (const { entry } of reservations) {
      const { queue } = entry.position;
      this.#pickedUnder.set(queue, deps.settings.of(queue).revision);
    }
  }

  /**
   * Resolves when each reservation has started or is released. Never rejects. The commit does not
   * wait for the `earlier` takes, but its tasks start only after those have ended.
   */
  async run(signal: AbortSignal, earlier: readonly Promise<void>[]): Promise<void> {
    const { runtime, session, slots, probation } = this.#deps;
    const by = this.#reservations.some(({ entry }) => isSuspect(entry.record))
      ? "suspects"
      : "tasks";
    if (probation.wouldOvertake(by)) await probation.overtake(by);
    const endTiming = slots.timeTake();
    try {
      if (this.#reservations.some(({ entry }) => entry.permits?.costs)) await this.#charge();
      const entries = this.#undecided().map(({ entry }) => entry);
      if (entries.length === 0) return;
      const answered = await this.#commit(entries, signal);
      endTiming();
      if (earlier.length > 0) await Promise.all(earlier);
      const inDoubt = this.#applyAnswer(answered);
      if (inDoubt.length > 0) await this.#resolveDoubts(answered, inDoubt);
    } catch (error) {
      // Losing the session makes a charge fail too, and that loss is reported elsewhere.
      if (!session.lost.aborted) publish("etask:loop:failed", { loop: "taker", error });
      await pause(runtime, FAILED_PAUSE_MS, signal);
      for (const reservation of this.#undecided()) reservation.release("waits");
    }
  }

  /** The reservations that have neither started nor been released. */
  #undecided(): Reservation[] {
    return this.#reservations.filter(({ isTaking }) => isTaking);
  }

  /** Charges the budgets, and releases the tasks that do not fit. */
  async #charge(): Promise<void> {
    const charges = this.#reservations.map(({ entry }) => this.#deps.permits.charge(entry));
    // If one charge fails, the others must have ended before they can be refunded.
    await Promise.allSettled(charges);
    const fits = await Promise.all(charges);
    for (const [index, reservation] of this.#reservations.entries()) {
      if (!fits[index]) reservation.release("waits");
    }
  }

  /** Gives up after `stop` if the store keeps rejecting the take, as a full one does. */
  async #commit(entries: readonly ReadyEntry[], stop: AbortSignal): Promise<Answered> {
    const { store, runtime, session, guards, takenBatches, arbiter, probation } = this.#deps;
    const settingsRevision = (queue: string) => this.#pickedUnder.get(queue) ?? 0;
    const listId = takenBatches.begin();
    const hasSuspect = entries.some(({ record }) => isSuspect(record));
    const beside = hasSuspect ? probation.takesSuspects(listId) : undefined;
    const typesRevision = this.#typesRevision;
    const taker = { ...guards.current(), settingsRevision, typesRevision, beside };
    try {
      const take = takeBatch(taker, listId, entries, runtime.clock.now());
      const results = await commitUntilKnown(store, take.parts, runtime, session.lost, stop);
      arbiter.storeTimes.noteTake(runtime.clock.monotonic() - this.#pickedAt);
      return { taker, listId, take, results };
    } catch (error) {
      takenBatches.failed(listId);
      throw error;
    }
  }

  /** Starts or releases all tasks but those in doubt, which it returns. */
  #applyAnswer({ listId, take, results }: Answered): readonly HeldBack[] {
    const attempts = take.attempts(results);
    // Held back: the take was refused, although the task may still be waiting.
    const heldBack = take.heldBack(results);
    const inDoubt = heldBack.filter(mayApplyLater);
    const ids = [...attempts.map(({ id }) => id), ...inDoubt.map(idOf)];
    this.#deleteList(this.#deps.takenBatches.taken(listId, ids));
    const isCertain = ({ entry }: Reservation) => !inDoubt.some((held) => held.entry === entry);
    const stillWaiting = heldBack.filter((held) => !mayApplyLater(held));
    this.#startOrRelease(this.#undecided().filter(isCertain), attempts, stillWaiting);
    return inDoubt;
  }

  /** Finds out what became of the tasks in doubt, and starts or releases them. */
  async #resolveDoubts(answered: Answered, inDoubt: readonly HeldBack[]): Promise<void> {
    const { store, runtime, session, guards, permits, endedTrees, takenBatches } = this.#deps;
    const { taker, listId, take } = answered;
    const doubts = { take, held: inDoubt, lost: session.lost };
    const settled = await settleRefused(store, runtime, taker, doubts);
    // Otherwise the worker would repeat refused takes until the next renewal of its lease.
    if (settled.hasSessionEnded && !session.lost.aborted) void session.checkKey();
    // The refusal has revealed newer guards and permits than this worker knew.
    guards.noteVoidedAt(settled.refusedAt);
    permits.applyReads(settled.found, settled.foundAt);
    const taken = new Set(settled.attempts.map(({ id }) => id));
    // `hasSessionEnded`: the session was lost before anything was found out. The tasks then stay
    // in the in-flight list, so that another worker can rescue them.
    const notTaken = settled.hasSessionEnded
      ? []
      : inDoubt.filter((each) => !taken.has(idOf(each)));
    const stillWaiting = notTaken.filter(({ isStillPending }) => isStillPending);
    endedTrees.noteRefusals(stillWaiting);
    // No outcome is recorded for these tasks, so none can delete the list.
    for (const each of notTaken) this.#deleteList(takenBatches.ended(listId, idOf(each), false));
    this.#startOrRelease(this.#undecided(), settled.attempts, stillWaiting);
  }

  /**
   * Starts the reservations whose tasks are among `attempts`, and releases the others. A task that
   * is not among `stillWaiting` either has left its queue.
   */
  #startOrRelease(
    reservations: readonly Reservation[],
    attempts: readonly Attempt[],
    stillWaiting: readonly HeldBack[],
  ): void {
    for (const { entry, settings, types, revision, refusedAt } of stillWaiting) {
      this.#deps.guards.noteVoidedAt(refusedAt);
      this.#deps.settings.noteTypes(types);
      this.#deps.settings.note(entry.position.queue, settings, revision);
    }
    const attemptsById = new Map<string, Attempt>();
    for (const attempt of attempts) attemptsById.set(attempt.id, attempt);
    const waitingIds = new Set(stillWaiting.map(idOf));
    for (const reservation of reservations) {
      const id = idOf(reservation);
      const attempt = attemptsById.get(id);
      if (attempt) reservation.start(attempt);
      else reservation.release(waitingIds.has(id) ? "waits" : "gone");
    }
  }

  /** Deletes a finished in-flight list. This may fail: a list that names too much is harmless. */
  #deleteList(parts: readonly Part[]): void {
    if (parts.length > 0) this.#deps.store.commit(parts).catch(() => {});
  }
}

function idOf({ entry }: { readonly entry: ReadyEntry }): string {
  return entry.record.id;
}
