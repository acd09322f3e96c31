/**
 * What an agent does when its store has lost writes in a failover or restore (`store/epochs.ts`).
 *
 * Its methods go on, and the calls that it remembers are the truth. So it compares each with the
 * store, and writes the records and ends that were lost (`CallRecorder.restore`). A record that has
 * come back for a call which it no longer has is ended as lost.
 *
 * A task whose start was lost looks new, and a worker would not search for its call. So the agent's
 * key lists these tasks as `recalls` until a worker has come for them; see `recalled-calls.ts`.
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

  /** Call this at the end of an epoch, before anything is read of the next one. */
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
    // While the key is that of an earlier incarnation, a worker would take any new record for lost.
    if (!(await this.#report())) return;
    const remains = await mapConcurrent(calls, (call) => this.#restore(call));
    if (calls !== this.#calls) return;
    const left = calls.filter((_, index) => remains[index]);
    this.#calls = left;
    const known = new Set(left.map(({ request }) => request.task));
    if (records()) await recorder.endUnknown(dispatcher.incarnation, known);
    const isDone = (await this.#report()) && left === this.#calls && left.length === 0;
    if (isDone) this.#comparisons = undefined;
  }

  /** Resolves to whether the call still waits for a worker. */
  async #restore(call: ServedCall): Promise<boolean> {
    const { recorder, dispatcher, clock, graceMs } = this.#deps;
    if (!isBegun(call.state)) return call.state !== "refused";
    if (dispatcher.isReplaced(call)) return false;
    const standing = await recorder.restore(call, dispatcher.incarnation);
    if (standing === undefined) return true;
    const runs = call.state !== "ended";
    if (standing === "settled" || !call.predatesLoss || !(runs || call.end)) return false;
    return standing === "due" || runs || clock.monotonic() < this.#lostAt + graceMs;
  }

  async #report(): Promise<boolean> {
    const [calls, text] = [this.#calls, this.recalls.join()];
    if (text === this.#reported) return true;
    const isRegistered = await this.#deps.report();
    if (isRegistered && calls === this.#calls) this.#reported = text;
    return isRegistered;
  }
}
