/**
 * Tracks everything that a worker sets aside for one task, so that it is freed exactly once,
 * however the task ends. It lasts from the pick (when the worker chooses the task) until the
 * outcome is recorded, and covers the task's entry in the window (the in-memory list of waiting
 * tasks), a slot or a place in a batch, and the permits.
 *
 * Rate limits and budgets count a task from the time that its take has stored in `attempt.start`.
 * That time is a margin ahead, say 25 ms. If the handler has not begun by then, the task is given
 * back (requeued without using an attempt), and the start is refunded.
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
import { mustBeginInTime, type ReadyEntry } from "../../broker/moves/take.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { priorityTextOf } from "../../task/keys/ready-keys.ts";
import type { Paid } from "../../task/records/budget-record.ts";
import { lossesOf } from "../../task/records/current.ts";
import type { PermitView } from "./limits/permit-view.ts";
import type { Probation } from "./probation.ts";
import type { ReturningTasks } from "./returning-tasks.ts";
import { ownSlot, type SlotDeps, type SlotHandle, sharedSlot } from "./slot-handle.ts";
import type { SlotWaiter } from "./slots.ts";
import type { TaskBatch } from "./task-batch.ts";
import type { TaskBatches } from "./task-batches.ts";

/** Dependencies of a {@link Reservation}. */
export interface ReservationDeps extends SlotDeps {
  readonly runtime: Runtime;
  readonly batches: TaskBatches;
  readonly permits: PermitView;
  readonly probation: Probation;
  readonly returning: ReturningTasks;
  /**
   * Until the returned function is called, an exit of the process lets the worker's lease expire
   * instead of revoking it. That keeps a crash loop from taking the same task again at once.
   */
  keepLeaseAtExit(): () => void;
  /** Runs a taken task in its slot and records the outcome. Never rejects. */
  run(attempt: Attempt, slot: SlotHandle, reservation?: Reservation): Promise<void>;
  /** Gives a taken task back without running it. Never rejects. */
  giveBack(attempt: Attempt, reservation: Reservation): Promise<void>;
}

/** What became of a task: it still `waits` in its queue, is `gone` from it, or had an attempt. */
type Fate = "waits" | "gone" | EndedAttempt;

interface EndedAttempt {
  /** `undefined` if the store has refused the outcome. */
  readonly outcome: Outcome | undefined;
  /** Set if the handler outlasts the attempt. Resolves when the handler has ended. */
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
  /** Set if one slot waits for this task. Resolves to whether it is at its old position again. */
  #requeued: PromiseWithResolvers<boolean> | undefined;
  /** Only under a rate limit or a budget: the margin, and when the task was picked and taken. */
  readonly #rateLimitTimes:
    | { readonly marginMs: number; readonly pickedAt: number; takenAt: number }
    | undefined;
  /** When the handler began, by the monotonic clock; only under a rate limit or a budget. */
  #beganAt: number | undefined;

  /**
   * `putBack` returns the task to its window and releases its permits. It is absent for a task that
   * `next-taker.ts` takes, which was not picked from a window.
   */
  constructor(deps: ReservationDeps, entry: ReadyEntry, putBack?: () => void) {
    this.entry = entry;
    this.#deps = deps;
    this.#putBack = putBack;
    if (!mustBeginInTime(entry)) return;
    const pickedAt = deps.runtime.clock.monotonic();
    const marginMs = deps.permits.margins.of(entry.record);
    this.#rateLimitTimes = { marginMs, pickedAt, takenAt: pickedAt };
  }

  get level(): string {
    return priorityTextOf(this.entry.position);
  }

  /** Whether the take is under way, so it is not yet known whether this worker gets the task. */
  get isTaking(): boolean {
    return this.#stage === "taking";
  }

  /** Reserves a slot or a place in a batch, before the take is sent. */
  occupy(): void {
    const { slots, batches, probation } = this.#deps;
    this.#batch = batches.join(this.entry);
    if (!this.#batch) slots.occupy(this.entry.position.queue);
    probation.begin(this.entry.record);
    // The task has lost a worker before. This is set up ahead of the take, because the process may
    // exit when the take has applied but its answer has not arrived.
    if (lossesOf(this.entry.record) > 0) this.#stopKeepingLease = this.#deps.keepLeaseAtExit();
    this.#stage = "taking";
  }

  /**
   * Called when the take was applied. Runs the task once it has a slot. If `mayRun` is false, gives
   * it back instead.
   */
  start(attempt: Attempt, mayRun = true): void {
    const { slots, permits } = this.#deps;
    this.#stage = "taken";
    this.#attempt = attempt;
    if (this.#rateLimitTimes) this.#rateLimitTimes.takenAt = this.#deps.runtime.clock.monotonic();
    if (this.entry.permits) permits.confirmTake(this.entry.permits, attempt.fence);
    if (!mayRun) this.missedSlot();
    else if (this.#batch) this.gotSlot();
    else slots.assign(this);
  }

  /** Runs the task, now that it has a slot of its own or a place in its batch. */
  gotSlot(): void {
    const { slots, run } = this.#deps;
    const attempt = this.#attempt as Attempt;
    const { id, position } = attempt;
    const batch = this.#batch;
    batch?.enter(id);
    const onLeave = () => this.#onLeftSlot();
    const slot = batch ? sharedSlot(batch, id, onLeave) : ownSlot(this.#deps, position, onLeave);
    // This method is called in the async context of whichever task or caller freed or filled the
    // slot. `outside` keeps the handler from inheriting that context.
    outside(() => run(attempt, slot, this)).finally(() => {
      this.#requeued?.resolve(false);
      (batch ?? slots).recorded();
    });
  }

  /** Gives the task back, because it got no slot in time or may not run. */
  missedSlot(): void {
    const { giveBack, slots } = this.#deps;
    const isBack = slots.isGivingBack ? this.#untilBack() : undefined;
    const givenBack = giveBack(this.#attempt as Attempt, this);
    givenBack.then(() => this.#requeued?.resolve(false));
    (isBack ?? givenBack).finally(() => this.#undoOccupy());
  }

  /**
   * Whether the handler would begin after the recorded time of its start. The start would then stop
   * counting against the rate limit too early. A task whose batch is already in a call is late too,
   * because it would have to wait for that call. Also feeds the measured times into the margin of
   * later starts.
   */
  measureAndCheckIfLate(): boolean {
    const { start, position } = this.#attempt as Attempt;
    if (!start || !this.#rateLimitTimes || this.#stage !== "taken") return false;
    const { runtime, permits, slots } = this.#deps;
    const { marginMs, pickedAt, takenAt } = this.#rateLimitTimes;
    const setupMs = runtime.clock.monotonic() - takenAt;
    const times = { marginMs, takeMs: takenAt - pickedAt, setupMs, batchMs: this.#batch?.waitMs };
    permits.margins.measured(this.entry.record, times);
    const isLate = runtime.clock.now() > start.by || this.#batch?.isWorking === true;
    if (isLate && !this.#batch) slots.keepPlace(position.queue, () => this.#untilBack());
    return isLate;
  }

  /**
   * Called just before the handler begins; from now on its start is not refunded. Returns false if
   * the handler must not begin, because its attempt is over.
   */
  begin(): boolean {
    if (this.#stage === "taken") {
      this.#stage = "begun";
      this.#attempt?.costs?.begin();
      const { start } = this.#attempt as Attempt;
      if (start) {
        const { clock } = this.#deps.runtime;
        this.#beganAt = clock.monotonic();
        // The batch must call its handler before the recorded time of this start. It gets half of
        // the time that is left, because a timer may be late.
        this.#batch?.callWithin(Math.max(0, start.by - clock.now()) / 2);
      }
    }
    return this.#stage === "begun";
  }

  /**
   * Called before the outcome is recorded. Resolves to what the task has paid to its budgets, which
   * is stored with the outcome; `undefined` without a budget.
   */
  settle(outcome: Outcome): Promise<Paid> | undefined {
    if (this.#stage === "taken") this.#stage = "unused";
    return this.#attempt?.costs?.close(this.#neverBegan(outcome), outcome.kind === "released");
  }

  /** Frees what the task still holds. Only the first call has an effect. */
  release(fate: Fate): void {
    if (this.#stage === "released") return;
    if (typeof fate === "string") this.#releaseUntaken(fate);
    else this.#releaseTaken(fate);
    if (this.#stage !== "picked") this.#deps.probation.released(this.entry.record);
    this.#stopKeepingLease?.();
    this.#stage = "released";
  }

  #untilBack(): Promise<void> {
    this.#requeued = Promise.withResolvers();
    return this.#deps.returning.untilBack(this.entry, this.#requeued.promise);
  }

  #releaseUntaken(fate: "waits" | "gone"): void {
    if (fate === "waits" && this.#putBack) this.#putBack();
    else this.#deps.permits.release(this.entry.permits);
    if (this.#stage !== "taking") return;
    // Later tasks may pass one that lacks a permit, but not one whose take has only failed.
    if (fate === "waits" && !this.entry.permits && !this.#batch) this.#deps.slots.keepOrder();
    this.#undoOccupy();
  }

  /**
   * Refunds an unused start, and returns the permits that the worker had lent to the task from
   * its own stock. This runs after the outcome is recorded, so that a task which was given back is
   * in its queue again, and is the first to get the refunded start.
   */
  #releaseTaken({ outcome, handlerDone }: EndedAttempt): void {
    const { permits } = this.#deps;
    const attempt = this.#attempt as Attempt;
    this.#requeued?.resolve(outcome?.kind === "released");
    if (this.#neverBegan(outcome)) permits.freeStart(attempt);
    const { lent } = attempt;
    if (!lent) return;
    if (handlerDone) handlerDone.then(() => permits.returnLent(lent));
    else permits.returnLent(lent);
  }

  /**
   * Whether the handler never began. For a task that calls an agent, `unbegun` means that no agent
   * has accepted the call, which counts as the same.
   */
  #neverBegan(outcome: Outcome | undefined): boolean {
    return this.#stage !== "begun" || (outcome?.kind === "snoozed" && outcome.unbegun === true);
  }

  /** Ends the task's probation, if any (`probation.ts`), and reports how long its handler ran. */
  #onLeftSlot(): void {
    const { slots, probation, runtime } = this.#deps;
    const { id, name } = this.entry.record;
    probation.ended(id);
    if (this.#beganAt === undefined) return;
    slots.quickTypes.noteRunTime(name, runtime.clock.monotonic() - this.#beganAt);
  }

  /** Undoes {@link occupy} for a task that never had its slot. */
  #undoOccupy(): void {
    const { slots, probation } = this.#deps;
    probation.ended(this.entry.record.id);
    if (this.#batch) this.#batch.cancelPlace();
    else slots.release(this.entry.position.queue);
  }
}
