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

/** Dependencies of a {@link CallRecovery}. */
interface CallRecoveryDeps extends Runtime {
  readonly dispatcher: Pick<CallDispatcher, "incarnation" | "noteLoss" | "isReplaced">;
  readonly recorder: Pick<CallRecorder, "restore" | "endUnknown">;
  /** How long a task that the store has lost may take to be created again. */
  readonly graceMs: number;
  /** Whether the agent's role in the store lets it record calls. */
  records(): boolean;
  /** Writes {@link CallRecovery.recalls} to the agent's key. False if it is not registered. */
  report(): Promise<boolean>;
}

/** Brings the store up to date with the calls of one agent. */
export class CallRecovery {
  readonly #deps: CallRecoveryDeps;
  readonly #wakeup = new Wakeup();
  /** The recorded calls from before the last loss that no worker has come for, the newest first. */
  #calls: readonly ServedCall[] = [];
  #lostAt = 0;
  /** How often the calls were compared since the last loss; `undefined` if nothing is left. */
  #comparisons: number | undefined;
  /** What the agent's key lists; `undefined` if it may not even have a key. */
  #reported: string | undefined;

  constructor(deps: CallRecoveryDeps) {
    this.#deps = deps;
  }

  /** The value of `recalls` in the agent's key. */
  get recalls(): readonly string[] {
    return this.#calls.slice(0, RECALLS_MAX).map(({ request }) => recallOf(request.task));
  }

  /** Call this when the store has lost writes, before anything more is read from it. */
  noteLoss(): void {
    const calls = [...this.#deps.dispatcher.noteLoss(), ...this.#calls];
    this.#calls = [...new Set(calls)].filter(({ isRecorded }) => isRecorded);
    this.#lostAt = this.#deps.clock.monotonic();
    this.#comparisons = 0;
    this.#reported = undefined;
    this.#wakeup.wake();
  }

  /** Recovers from each loss, until `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<void> {
    const { clock, random } = this.#deps;
    return runLoop("call recovery", this.#deps, signal, async () => {
      while (!signal.aborted) {
        await this.compare();
        const ms =
          this.#comparisons === undefined
            ? Number.POSITIVE_INFINITY
            : backoffMs(this.#comparisons, PAUSE_FIRST_MS, PAUSE_MAX_MS, random);
        await this.#wakeup.waitFor(ms, clock, signal);
      }
    });
  }

  /**
   * Compares the remaining calls with the store, if there was a loss.
   *
   * @throws what the store throws.
   */
  async compare(): Promise<void> {
    if (this.#comparisons === undefined) return;
    const { recorder, dispatcher, records } = this.#deps;
    const calls = this.#calls;
    this.#comparisons += 1;
    // The agent must be registered first. While the restored key still names an earlier run of the
    // agent, a worker would consider any new record lost.
    if (!(await this.#report())) return;
    const remains = await mapConcurrent(calls, (call) => this.#restore(call));
    // Another loss has happened meanwhile, so the comparison starts over.
    if (calls !== this.#calls) return;
    const left = calls.filter((_, index) => remains[index]);
    this.#calls = left;
    const known = new Set(left.map(({ request }) => request.task));
    if (records()) await recorder.endUnknown(dispatcher.incarnation, known);
    const isDone = (await this.#report()) && left === this.#calls && left.length === 0;
    if (isDone) this.#comparisons = undefined;
  }

  /**
   * Writes one call's record again. Resolves to whether the call must stay on the list. It leaves
   * the list when a newer call replaces it, a worker attaches, or its task no longer needs it.
   */
  async #restore(call: ServedCall): Promise<boolean> {
    const { recorder, dispatcher, clock, graceMs } = this.#deps;
    if (!isBegun(call.state)) return call.state !== "refused";
    if (dispatcher.isReplaced(call)) return false;
    const standing = await recorder.restore(call, dispatcher.incarnation);
    if (standing === undefined) return true;
    const runs = call.state !== "ended";
    if (standing === "settled" || !call.predatesLoss || !(runs || call.end)) return false;
    // If the store has lost the task itself, an ended call is kept for `graceMs`: it may be
    // recreated.
    return standing === "due" || runs || clock.monotonic() < this.#lostAt + graceMs;
  }

  /** Publishes `recalls` if they have changed. Resolves to false if the agent is not registered. */
  async #report(): Promise<boolean> {
    const [calls, text] = [this.#calls, this.recalls.join()];
    if (text === this.#reported) return true;
    const isRegistered = await this.#deps.report();
    if (isRegistered && calls === this.#calls) this.#reported = text;
    return isRegistered;
  }
}
