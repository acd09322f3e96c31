/**
 * Takes a task in the commit that makes it ready: this process enqueues it, a workflow starts a
 * step, or the end of one step starts the next one or wakes their parent. The task gets a slot that
 * is free (`broker/moves/take-next.ts`). So does a task that waits only for the permit which a
 * success frees (`limits/successor.ts`).
 *
 * This saves a commit, and no other task may wait longer for it. So all of these must hold:
 *
 * 1. The worker knows of no waiting task that it could start: none is in its windows, and its last
 *    search of the other workers' shards saw none. Once the next search is due, tasks go through
 *    the queue until it is done, so a chain never keeps a slot from a task that waits elsewhere.
 * 2. The task replaces one that ends or waits for it here, or no other worker could run it. So new
 *    tasks and fan-outs are spread over the workers by their shards, and so are chains while the
 *    event loop is busy. Each end takes only one task.
 * 3. The task needs only a slot: no other permits, batch, idle host or strict order. It is no
 *    suspect, and no retry that this worker leaves to others.
 * 4. The worker is recording few outcomes; see {@link RECORDING_MAX}.
 *
 * If an answer was lost, a copy of the commit may have been applied, or may be yet. Nobody would
 * run that task. So the worker makes the store refuse all further copies, and then reads from the
 * task's state whether it was taken.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { nextTurn } from "../../base/time/clock.ts";
import { settleRefused } from "../../broker/moves/refused-takes.ts";
import { isSuspect } from "../../broker/moves/suspects.ts";
import type { ReadyEntry, TakerFacts } from "../../broker/moves/take.ts";
import { type EndWithNext, endWithNext, readiedBy } from "../../broker/moves/take-next.ts";
import type { Session } from "../../coordination/session.ts";
import { tiedTo } from "../../store/epochs.ts";
import { PART_OPS_MAX } from "../../store/limits.ts";
import type { Part } from "../../store/part.ts";
import type { PartResult, Revision, Store } from "../../store/store.ts";
import { StoreError } from "../../store/store-errors.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { type Successor, successorOf } from "./limits/successor.ts";
import { isStrict, obstacleTo } from "./may-start.ts";
import type { Picker, PickerDeps } from "./picker.ts";
import { readReady } from "./read-ready.ts";
import { Reservation, type ReservationDeps } from "./reservation.ts";
import type { TakeGuards } from "./take-guards.ts";
import type { TakenBatches } from "./taken-batches.ts";

/**
 * While a worker records more outcomes than this, the queue is cheaper: it batches ends and takes.
 * Without this bound, 200 chains at once cost their workers a fifth more CPU time.
 */
const RECORDING_MAX = 2;

/** From this delay of the event loop on, another worker starts a step sooner than this one. */
const DELAY_MS_MAX = 10;

interface NextTakerDeps extends PickerDeps, ReservationDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly session: Session;
  readonly takenBatches: TakenBatches;
  readonly picker: Picker;
  readonly guards: TakeGuards;
  /** Called when a take has occupied a slot, before its commit. */
  occupied(): void;
  eventLoopDelayMs(): number;
  enqueuedAt(): Revision;
  /** Whether the worker takes tasks now. */
  isOpen(): boolean;
}

/** Commits one part. */
export type Commit = (part: Part) => Promise<PartResult>;

/** A take that is part of another commit. Its task has a slot until the outcome is known. */
interface Take {
  readonly entry: ReadyEntry;
  readonly reservation: Reservation;
  readonly end: EndWithNext;
  readonly taker: TakerFacts;
  readonly hand: number;
}

/** Commits the parts that make tasks ready, and takes those tasks. */
export class NextTaker {
  readonly #deps: NextTakerDeps;
  /** Takes for which a worker that stops has to wait. */
  readonly #pending = new Set<Promise<unknown>>();

  constructor(deps: NextTakerDeps) {
    this.#deps = deps;
  }

  /**
   * Commits the end of a task or the start of a step, together with a take if possible. `replaces`
   * is false for a step that would run beside other steps of its workflow.
   */
  commit(part: Part, commit: Commit, replaces = true): Promise<PartResult> {
    const take = this.#takeIn(part, replaces);
    if (!take) return commit(part);
    return this.#commitWith(take, part, commit, (attempt) => this.#start(take, attempt));
  }

  /**
   * Commits the success of a task with a permit, and takes its successor if possible. That starts
   * in a later turn of the event loop, so listeners and middleware learn of the success first.
   */
  passPermit(attempt: Attempt, part: Part, commit: Commit): Promise<PartResult> {
    const next =
      this.#hasCapacity() && this.#nothingWaits() && successorOf(attempt, part, this.#deps);
    const take = next && this.#mayStart(next.entry, true) && this.#takeOf(next.entry, part);
    if (!take) return commit(part);
    return this.#commitWith(take, part, commit, (taken) => {
      // A worker that has begun to stop would not wait for a later turn of the event loop.
      if (this.#deps.isOpen()) this.#track(this.#startSuccessor(take, taken, next));
      else this.#start(take, taken, false);
    });
  }

  /**
   * Commits a new task together with a take. Its handler starts in a later turn of the event loop,
   * so the caller has its answer first. `undefined` if this worker does not take the task now; then
   * nothing was committed.
   */
  enqueue(part: Part, commit: Commit): Promise<PartResult> | undefined {
    const take = this.#takeIn(part, false);
    if (!take) return undefined;
    const beginLater = (attempt: Attempt) =>
      this.#track(nextTurn(this.#deps.runtime.clock).then(() => this.#start(take, attempt)));
    const committed = this.#commitWith(take, part, commit, beginLater);
    this.#track(committed);
    return committed;
  }

  /** Called when the worker stops. Resolves when no new task is being taken. */
  async close(): Promise<void> {
    while (this.#pending.size > 0) await Promise.all(this.#pending);
  }

  #track(taking: Promise<unknown>): void {
    const forget = () => this.#pending.delete(ended);
    const ended: Promise<unknown> = taking.then(forget, forget);
    this.#pending.add(ended);
  }

  /** Extends a part by the take of the task that it makes ready, if that is the next one here. */
  #takeIn(part: Part, replaces: boolean): Take | undefined {
    const entry = this.#hasCapacity() && readiedBy(part);
    const next = entry && this.#nothingWaits() && readReady(entry);
    if (!next || next.record.limits) return undefined;
    // The part retries its own task, which must go through the queue.
    if (taskKey(next.record.id, "state") === part.witness) return undefined;
    return this.#mayStart(next, replaces) ? this.#takeOf(next, part) : undefined;
  }

  #takeOf(next: ReadyEntry, part: Part): Take | undefined {
    const { takenBatches, runtime } = this.#deps;
    const taker = this.#deps.guards.current();
    const hand = takenBatches.begin();
    const end = endWithNext(part, next, taker, { hand, at: runtime.clock.now() });
    // If many steps end in one join, a take may not fit into the part.
    if (end.part.guards.length <= PART_OPS_MAX) {
      const { permits: _notReserved, ...task } = next;
      return { entry: next, reservation: new Reservation(this.#deps, task), end, taker, hand };
    }
    takenBatches.taken(hand, []);
    return undefined;
  }

  #hasCapacity(): boolean {
    const { slots, isOpen } = this.#deps;
    return isOpen() && slots.free > 0 && slots.recording <= RECORDING_MAX;
  }

  #nothingWaits(): boolean {
    const { picker, helping, enqueuedAt } = this.#deps;
    return picker.nothingWaits(enqueuedAt()) && helping.nothingWaits;
  }

  /** Whether tasks besides the one that commits compete for a busy event loop. */
  #isCrowded(): boolean {
    const { slots, eventLoopDelayMs } = this.#deps;
    return slots.used() + slots.recording > 1 && eventLoopDelayMs() >= DELAY_MS_MAX;
  }

  /** Whether the task needs only a slot, and may have one of this worker now. */
  #mayStart(next: ReadyEntry, replaces: boolean): boolean {
    const { slots, tasks, followers, batches, retries, arbiter } = this.#deps;
    const { record, position } = next;
    if ((!replaces || this.#isCrowded()) && arbiter.hasPeerFor(next)) return false;
    if (position.idle || tasks.find(record.name)?.batch) return false;
    if (isSuspect(record) || isStrict(position.queue, this.#deps)) return false;
    if (!followers().some(({ queue }) => queue === position.queue)) return false;
    if (obstacleTo(next, this.#deps, batches.fit(slots.free))) return false;
    return retries.waitMs(next, next.permits ? "head" : "shard") === 0;
  }

  /** Commits `part` with the take; if that is refused, without it. */
  async #commitWith(
    take: Take,
    part: Part,
    commit: Commit,
    begin: (attempt: Attempt) => void,
  ): Promise<PartResult> {
    const { slots, store } = this.#deps;
    take.reservation.occupy();
    const answered = slots.timeTake();
    this.#deps.occupied();
    let result: PartResult;
    try {
      // An enqueue or a survivor's outcome goes on after a restore, but this life's take must not.
      result = await commit(tiedTo(store.epochs?.current, take.end.part));
    } catch (error) {
      answered();
      if (mayBeApplied(error)) this.#track(this.#resolveDoubt(take));
      else this.#notTaken(take);
      throw error;
    }
    answered();
    if (result.resent) this.#track(this.#resolveDoubt(take));
    else if (result.applied) begin(take.end.attempt(result.revision) as Attempt);
    else this.#notTaken(take);
    return result.applied ? result : commit(part);
  }

  /** Runs the task if any copy of the commit has taken it, and otherwise frees its slot. */
  async #resolveDoubt(take: Take): Promise<void> {
    // This fails only if the session is lost, and then a rescuer finds the task.
    const attempt = await this.#takenBy(take).catch(() => undefined);
    // A successor may no longer be the first of its subqueue.
    if (attempt) this.#start(take, attempt, this.#deps.isOpen() && !take.entry.permits);
    else this.#notTaken(take);
  }

  async #takenBy({ entry, end: { take }, taker }: Take): Promise<Attempt | undefined> {
    const { store, runtime, session, guards } = this.#deps;
    const held = [
      { entry, mayHavePermits: entry.permits !== undefined, wasResent: true, revision: 0 },
    ];
    const late = await settleRefused(store, runtime, taker, { take, held, lost: session.lost });
    guards.voided(late.refusedAt);
    return late.attempts[0];
  }

  #start({ reservation, hand }: Take, attempt: Attempt, mayRun = true): void {
    this.#deps.takenBatches.taken(hand, [attempt.id]);
    reservation.start(attempt, mayRun);
  }

  async #startSuccessor(take: Take, attempt: Attempt, successor: Successor): Promise<void> {
    await nextTurn(this.#deps.runtime.clock);
    const wasFirst = await successor.wasFirst(attempt.fence);
    this.#start(take, attempt, wasFirst && this.#deps.isOpen());
  }

  #notTaken({ reservation, hand }: Take): void {
    this.#deps.takenBatches.taken(hand, []);
    reservation.release("gone");
  }
}

function mayBeApplied(error: unknown): boolean {
  return error instanceof StoreError && error.applied !== "no";
}
