/**
 * Owns what a worker reserves for one task, from its pick to its outcome: the entry of its window,
 * a slot or a place in a batch, its permits, its start under rate limits and budgets, and the
 * precautions for a task that has lost a worker before.
 *
 * | stage      | the task                                             | reached by |
 * |------------|------------------------------------------------------|------------|
 * | `picked`   | is out of its window, and its permits are set aside  |            |
 * | `taking`   | counts against the slots while its take is under way | `occupy`   |
 * | `taken`    | is on its way to a slot, and then to its handler     | `start`    |
 * | `begun`    | has reached its handler, so its start counts         | `begin`    |
 * | `unused`   | has an outcome although its handler never began      | `settle`   |
 * | `released` | is no longer this worker's concern                   | `release`  |
 *
 * `release` may follow any stage, and the stage decides what it frees. So no caller has to know
 * what a task holds, or why its handler never began.
 *
 * Two things end by themselves: a handler leaves its slot when it ends (`slot-handle.ts`), and the
 * permits that a task's state names go with the commit of its outcome.
 */
import type { Runtime } from "../../base/async/loop.ts";
import { outside } from "../../base/events/outside.ts";
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import { hasDatedStart, type ReadyEntry } from "../../broker/moves/take.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import type { Paid } from "../../task/records/budget-record.ts";
import { lossesOf } from "../../task/records/current.ts";
import type { PermitView } from "./limits/permit-view.ts";
import type { Probation } from "./probation.ts";
import { ownSlot, type SlotHandle, sharedSlot } from "./slot-handle.ts";
import type { Slots, SlotWaiter } from "./slots.ts";
import type { TaskBatch } from "./task-batch.ts";
import type { TaskBatches } from "./task-batches.ts";

/** Dependencies of a {@link Reservation}. */
export interface ReservationDeps {
  readonly runtime: Runtime;
  readonly slots: Slots;
  readonly batches: TaskBatches;
  readonly permits: PermitView;
  readonly probation: Probation;
  /** See `departure.ts`. */
  keepLeaseAtExit(): () => void;
  /** Runs a taken task in its slot and records the outcome. Never rejects. */
  run(attempt: Attempt, slot: SlotHandle, reservation?: Reservation): Promise<void>;
  /** Gives a taken task back without running it. Never rejects. */
  giveBack(attempt: Attempt, reservation: Reservation): Promise<void>;
}

/** What became of a task: it still `waits` in its queue, is `gone` from it, or had an attempt. */
type Fate = "waits" | "gone" | EndedAttempt;

interface EndedAttempt {
  /** `undefined` if the store has refused it. */
  readonly outcome: Outcome | undefined;
  /** Set if the handler outlasts the attempt. */
  readonly handlerDone: Promise<void> | undefined;
}

/** What a worker has reserved for one task. */
export class Reservation implements SlotWaiter {
  readonly entry: ReadyEntry;
  readonly #deps: ReservationDeps;
  readonly #putBack: (() => void) | undefined;
  #stage: "picked" | "taking" | "taken" | "begun" | "unused" | "released" = "picked";
  #batch: TaskBatch | undefined;
  #attempt: Attempt | undefined;
  #stopKeepingLease: (() => void) | undefined;
  /** Under a rate limit or a budget: its margin, and when it was picked and taken. */
  readonly #dated:
    | { readonly marginMs: number; readonly pickedAt: number; takenAt: number }
    | undefined;
  /** When the handler began, by the monotonic clock; only under a rate limit or a budget. */
  #beganAt: number | undefined;

  /** `putBack` undoes the pick, with its permits. A task that no window has seen has none. */
  constructor(deps: ReservationDeps, entry: ReadyEntry, putBack?: () => void) {
    this.entry = entry;
    this.#deps = deps;
    this.#putBack = putBack;
    if (!hasDatedStart(entry)) return;
    const pickedAt = deps.runtime.clock.monotonic();
    this.#dated = { marginMs: deps.permits.margins.of(entry.record), pickedAt, takenAt: pickedAt };
  }

  /** Whether it is still open whether this worker gets the task. */
  get isTaking(): boolean {
    return this.#stage === "taking";
  }

  /** Reserves a slot or a place in a batch, before the take is sent. */
  occupy(): void {
    const { slots, batches, probation } = this.#deps;
    this.#batch = batches.join(this.entry);
    if (!this.#batch) slots.occupy(this.entry.position.queue);
    probation.begin(this.entry.record);
    // The process may exit when the take has applied, but before its answer has arrived.
    if (lossesOf(this.entry.record) > 0) this.#stopKeepingLease = this.#deps.keepLeaseAtExit();
    this.#stage = "taking";
  }

  /** The take was applied: runs the task once it has a slot, or gives it back unless `mayRun`. */
  start(attempt: Attempt, mayRun = true): void {
    const { slots, permits } = this.#deps;
    this.#stage = "taken";
    this.#attempt = attempt;
    if (this.#dated) this.#dated.takenAt = this.#deps.runtime.clock.monotonic();
    if (this.entry.permits) permits.taken(this.entry.permits, attempt.fence);
    if (!mayRun) this.missedSlot();
    else if (this.#batch) this.gotSlot();
    else slots.assign(this);
  }

  gotSlot(): void {
    const { slots, run } = this.#deps;
    const attempt = this.#attempt as Attempt;
    const { id, position } = attempt;
    const batch = this.#batch;
    batch?.enter(id);
    const left = () => this.#leftSlot();
    const slot = batch ? sharedSlot(batch, id, left) : ownSlot(slots, position.queue, left);
    // A slot is freed or filled in the context of another task, or of a caller.
    outside(() => run(attempt, slot, this)).finally(() => (batch ?? slots).recorded());
  }

  missedSlot(): void {
    this.#deps.giveBack(this.#attempt as Attempt, this).finally(() => this.#vacate());
  }

  /**
   * Whether the handler would begin after the time to which its start is dated, so that the start
   * would not count for a whole period. Later starts are dated by the time that this one needed.
   */
  isLate(): boolean {
    const { start } = this.#attempt as Attempt;
    if (!start || !this.#dated || this.#stage !== "taken") return false;
    const { runtime, permits } = this.#deps;
    const { marginMs, pickedAt, takenAt } = this.#dated;
    const setupMs = runtime.clock.monotonic() - takenAt;
    const times = { marginMs, takeMs: takenAt - pickedAt, setupMs, batchMs: this.#batch?.waitMs };
    permits.margins.measured(this.entry.record, times);
    return runtime.clock.now() > start.by || this.#batch?.isWorking === true;
  }

  /** Makes the start count. Returns false if the handler must not begin: its attempt is over. */
  begin(): boolean {
    if (this.#stage === "taken") {
      this.#stage = "begun";
      this.#attempt?.costs?.begin();
      const { start } = this.#attempt as Attempt;
      if (start) {
        const { clock } = this.#deps.runtime;
        this.#beganAt = clock.monotonic();
        // Half of the time that is left, because a timer may be late.
        this.#batch?.callWithin(Math.max(0, start.by - clock.now()) / 2);
      }
    }
    return this.#stage === "begun";
  }

  /**
   * Called before an outcome is recorded, which lists what the task has paid to its budgets.
   * Resolves to those payments; `undefined` without a budget.
   */
  settle(outcome: Outcome): Promise<Paid> | undefined {
    if (this.#stage === "taken") this.#stage = "unused";
    return this.#attempt?.costs?.close(this.#isUnused(outcome), outcome.kind === "released");
  }

  /** Frees what the task still holds. Only the first call has an effect. */
  release(fate: Fate): void {
    if (this.#stage === "released") return;
    if (typeof fate === "string") this.#releaseUntaken(fate);
    else this.#releaseTaken(fate);
    this.#stopKeepingLease?.();
    this.#stage = "released";
  }

  #releaseUntaken(fate: "waits" | "gone"): void {
    if (fate === "waits" && this.#putBack) this.#putBack();
    else this.#deps.permits.release(this.entry.permits);
    if (this.#stage === "taking") this.#vacate();
  }

  /**
   * This follows the outcome, so that a task which was given back is the first to get the start.
   */
  #releaseTaken({ outcome, handlerDone }: EndedAttempt): void {
    const { permits } = this.#deps;
    const attempt = this.#attempt as Attempt;
    if (this.#isUnused(outcome)) permits.freeStart(attempt);
    const { lent } = attempt;
    if (!lent) return;
    if (handlerDone) handlerDone.then(() => permits.back(lent));
    else permits.back(lent);
  }

  /** Whether the handler never began. If the task calls an agent, the agent's handler counts. */
  #isUnused(outcome: Outcome | undefined): boolean {
    return this.#stage !== "begun" || (outcome?.kind === "snoozed" && outcome.unbegun === true);
  }

  #leftSlot(): void {
    const { slots, probation, runtime } = this.#deps;
    const { id, name } = this.entry.record;
    probation.ended(id);
    if (this.#beganAt === undefined) return;
    slots.quickTypes.ran(name, runtime.clock.monotonic() - this.#beganAt);
  }

  /** Undoes {@link occupy} for a task that never had its slot. */
  #vacate(): void {
    const { slots, probation } = this.#deps;
    probation.ended(this.entry.record.id);
    if (this.#batch) this.#batch.missed();
    else slots.release(this.entry.position.queue);
  }
}
