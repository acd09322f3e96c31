/**
 * Lets a handler's enqueue wait through an outage of its own store, as the record of a step does.
 * Otherwise a step would fail, and its workflow run the undos, although the worker's lease holds.
 *
 * Each try sends the same parts, so that their witnesses show whether a lost one was applied. The
 * first try is that of any other caller. Nothing waits for space: the handlers would hold the slots
 * in which the backlog has to run.
 */
import type { Runtime } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import { isEtaskError } from "../../base/errors.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { BoundedStore, givenUp } from "../../store/bounded-store.ts";
import type { Store } from "../../store/store.ts";
import { asUnknown } from "../../store/store-errors.ts";
import type { EnqueueCaller } from "../../task/attempts/attempt-here.ts";

/** The view of the store for one call of a handler. */
export class WaitingStore extends BoundedStore {
  readonly #runtime: Runtime;
  readonly #caller: EnqueueCaller;

  constructor(below: Store, runtime: Runtime, caller: EnqueueCaller, signal?: AbortSignal) {
    super(below, signal);
    this.#runtime = runtime;
    this.#caller = caller;
  }

  /** Calls `act` until the store answers, the call times out, or the handler is aborted or ends. */
  override until<T>(act: () => Promise<T>): Promise<T> {
    const once = () => super.until(act);
    return once().catch((error: unknown) => this.#repeat(once, error));
  }

  async #repeat<T>(act: () => Promise<T>, error: unknown): Promise<T> {
    if (!this.#waitsAfter(error)) throw error;
    const ends = AbortSignal.any([this.#caller.signal, ...(this.signal ? [this.signal] : [])]);
    const again = async () => (this.#waitsAfter(error) ? { value: await act() } : undefined);
    const answered = untilAnswered(again, this.#runtime, ends, (it) => this.#waitsAfter(it));
    const answer = await within(answered, { signals: [ends] });
    if (answer) return answer.value;
    // A try may still be under way.
    throw this.signal?.aborted ? givenUp(this.signal, "unknown") : asUnknown(error);
  }

  #waitsAfter(error: unknown): boolean {
    if (!isEtaskError(error) || error.code !== "STORE_UNAVAILABLE") return false;
    return !this.signal?.aborted && !this.#caller.hasEnded && !this.#caller.signal.aborted;
  }
}
