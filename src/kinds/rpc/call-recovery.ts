/**
 * Repairs an agent's call records after the store has lost writes in a failover or restore.
 *
 * An agent records in the store each call that it accepts, and how it ended. Its methods keep
 * running through a loss, so the calls in its memory are more accurate than the store. It compares
 * each of them with the store and writes the missing records and outcomes again. If the restore has
 * brought back the record of a call that the agent no longer has, that call is marked as lost. The
 * comparison repeats with a growing pause until no call is left.
 *
 * If the store has lost the start of a task, the task looks new, and a worker would not search for
 * its call. So the agent lists these tasks in its own key in the store, in the field `recalls`,
 * until a worker has attached to their calls.
 */

import { type Runtime, runLoop } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { backoffMs } from "../../base/time/backoff.ts";
import type { CallDispatcher } from "./call-dispatcher.ts";
import type { CallRecorder } from "./call-recorder.ts";
import { isBegun } from "./call-state.ts";
import { recallOf } from "./recalled-calls.ts";
import type { ServedCall } from "./served-call.ts";

/** Most tasks that the agent's key lists. */
const RECALLS_MAX = 500;
/** Bounds of the interval at which the remaining calls are compared again. */
const PAUSE_FIRST_MS = 100;
const PAUSE_MAX_MS = 10_000;

interface CallRecoveryDeps extends Runtime {
  readonly dispatcher: Pick<CallDispatcher, "incarnation" | "noteLoss" | "isReplaced">;
  readonly recorder: Pick<CallRecorder, "restore" | "endUnknown">;
  /** How long a task that the store has lost may take to be created again. */
  readonly graceMs: number;
  mayRecord(): boolean;
  /** Writes the field `recalls` of the agent's key. False if it is not registered. */
  report(recalls: readonly string[]): Promise<boolean>;
}

/** Brings the store up to date with the calls of one agent. */
export class CallRecovery {
  readonly #deps: CallRecoveryDeps;
  readonly #wakeup = new Wakeup();
  /**
   * The recorded calls from before the last loss that no worker has come for, the newest first. The
   * array is only ever replaced, so a comparison can tell by its identity that it is outdated.
   */
  #calls: readonly ServedCall[] = [];
  #isRecovering = false;
  #lostAt = 0;
  /** How often the calls were compared since the last loss. */
  #comparisons = 0;
  /** What the agent's key lists; `undefined` if it may not even have a key. */
  #reported: string | undefined;

  constructor(deps: CallRecoveryDeps) {
    this.#deps = deps;
  }

  /** The hashed ids of the tasks that should come back to this agent. */
  get recalls(): readonly string[] {
    return this.#calls.slice(0, RECALLS_MAX).map(({ request }) => recallOf(request.task));
  }

  /** Call this when the store has lost writes, before anything more is read from it. */
  noteLoss(): void {
    const calls = [...this.#deps.dispatcher.noteLoss(), ...this.#calls];
    this.#calls = [...new Set(calls)].filter(({ isRecorded }) => isRecorded);
    this.#lostAt = this.#deps.clock.monotonic();
    this.#isRecovering = true;
    this.#comparisons = 0;
    this.#reported = undefined;
    this.#wakeup.wake();
  }

  run(signal: AbortSignal): Promise<void> {
    const { clock, random } = this.#deps;
    return runLoop("call recovery", this.#deps, signal, async () => {
      while (!signal.aborted) {
        await this.compare();
        const ms = this.#isRecovering
          ? backoffMs(this.#comparisons, PAUSE_FIRST_MS, PAUSE_MAX_MS, random)
          : Number.POSITIVE_INFINITY;
        await this.#wakeup.waitFor(ms, clock, signal);
      }
    });
  }

  /** Compares the remaining calls with the store after a loss. Throws the store's errors. */
  async compare(): Promise<void> {
    if (!this.#isRecovering) return;
    const { recorder, dispatcher, mayRecord } = this.#deps;
    const calls = this.#calls;
    this.#comparisons += 1;
    // The agent must be registered first. While the restored key still names an earlier run of the
    // agent, a worker would consider any new record lost.
    if (!(await this.#report())) return;
    const verdicts = await mapConcurrent(calls, (call) => this.#restore(call));
    const isOutdated = calls !== this.#calls;
    if (isOutdated) return;
    const kept = calls.filter((_, index) => verdicts[index] === "keep");
    this.#calls = kept;
    const tasks = new Set(kept.map(({ request }) => request.task));
    if (mayRecord()) await recorder.endUnknown(dispatcher.incarnation, tasks);
    const isPublished = await this.#report();
    if (isPublished && kept === this.#calls && kept.length === 0) this.#isRecovering = false;
  }

  /** Writes one call's record again. Resolves to whether the call stays in `#calls`. */
  async #restore(call: ServedCall): Promise<"keep" | "drop"> {
    const { recorder, dispatcher, clock, graceMs } = this.#deps;
    if (call.state === "refused" || dispatcher.isReplaced(call)) return "drop";
    if (!isBegun(call.state)) return "keep";
    const need = await recorder.restore(call, dispatcher.incarnation);
    const hasStoreFailed = need === undefined;
    if (hasStoreFailed) return "keep";
    const hasNewWorker = !call.predatesLoss;
    if (need === "settled" || hasNewWorker) return "drop";
    if (call.state !== "ended") return "keep";
    if (!call.outcome) return "drop";
    // The task is waiting for the outcome, or is missing and may yet be created again.
    return need === "due" || clock.monotonic() < this.#lostAt + graceMs ? "keep" : "drop";
  }

  /** Publishes `recalls` if they have changed. Resolves to false if the agent is not registered. */
  async #report(): Promise<boolean> {
    const [calls, text] = [this.#calls, this.recalls.join()];
    if (text === this.#reported) return true;
    const isRegistered = await this.#deps.report(this.recalls);
    if (isRegistered && calls === this.#calls) this.#reported = text;
    return isRegistered;
  }
}
