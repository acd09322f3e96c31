/**
 * What a cancel means for the steps of an attempt.
 *
 * No step starts after it, and nothing is delivered but the result of a function that was running,
 * which is recorded. If the handler then returns, it has succeeded. If it waits for another step,
 * the attempt ends once no function runs, so no `catch` sees a cancel.
 *
 * The worker learns of a cancel by a watch, which may be late. So each record of a step is also
 * guarded by the absence of a cancel. If that guard fails, the record is written without it, and
 * the cancel is known before the result is delivered. The same goes for the tasks above this one:
 * when one of them is cancelled or has ended, the cancel of this task is only a matter of time.
 */
import type { Outcome } from "../../broker/moves/finish.ts";
import { tasksAbove } from "../../task/above.ts";
import { taskKey } from "../../task/keyspace.ts";
import { overKey } from "../../task/step-keys.ts";
import { type Asked, firstOf } from "./asked.ts";
import type { StepsHost } from "./step-desk.ts";

/**
 * Ends an attempt after a cancel. The store turns every wait of a cancelled task into its end. If
 * only a task above was cancelled, this one waits for its own cancel, or continues after a retry.
 */
export const CANCELLED: Outcome = {
  kind: "snoozed",
  delayMs: 1_000,
  waitsFor: "the cancellation of its workflow",
};

/** Whether the steps of one attempt are cancelled. */
export class Cancellation {
  readonly #host: StepsHost;
  #isStored = false;
  #hasStopped = false;

  constructor(host: StepsHost) {
    this.#host = host;
  }

  /** Whether the task is known to be cancelled, or a task above it to be cancelled or over. */
  get isKnown(): boolean {
    return this.#isStored || this.#host.wish !== undefined;
  }

  /** The keys whose presence means a cancel; none once it is known. */
  get keys(): readonly string[] {
    if (this.isKnown) return [];
    const { id, ready } = this.#host.attempt;
    const above = tasksAbove(this.#host.spec ?? ready);
    return [...[id, ...above].map((task) => taskKey(task, "cancel")), ...above.map(overKey)];
  }

  /** Notes that one of the {@link keys} is present. */
  found(): void {
    this.#isStored = true;
  }

  /** The next step whose result may still be delivered: a function that this attempt has run. */
  deliverable(open: readonly Asked[]): Asked | undefined {
    const { fence } = this.#host.attempt;
    const ran = open.filter(({ kind, revision = 0 }) => kind === "function" && revision > fence);
    return firstOf(ran.filter(({ hasFailed }) => !hasFailed));
  }

  /** Cancels the tasks of open steps now, because this task may need all of its grace to end. */
  stopTasks(open: readonly Asked[]): void {
    // A task above may be retried, and then the steps of this one go on.
    if (this.#hasStopped || !this.#host.wish) return;
    this.#hasStopped = true;
    for (const each of open) each.giveUp();
  }
}
