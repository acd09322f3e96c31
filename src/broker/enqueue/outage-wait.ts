/**
 * Lets a handler's enqueue wait through an outage of its own store, as the record of a step does.
 * Otherwise a step would fail, and its workflow run the undos, although the worker's lease holds.
 *
 * Each try sends the same tasks under the same ids, and is that of any other caller. So no lock or
 * slot is held between two tries. Nothing waits for space: the handlers would hold the slots in
 * which the backlog has to run.
 */
import type { Runtime } from "../../base/async/loop.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { BoundedStore } from "../../store/bounded-store.ts";
import { asUnknown, isUnavailable } from "../../store/store-errors.ts";
import type { EnqueueCaller } from "../../task/attempts/attempt-here.ts";
import { isEncodeFailure } from "../../task/codec/coder.ts";

/** Calls `act` until the store answers, the call times out, or the caller is aborted or ends. */
export async function throughOutage<T>(
  caller: EnqueueCaller,
  runtime: Runtime,
  store: BoundedStore,
  act: (store: BoundedStore) => Promise<T>,
): Promise<T> {
  let mayHaveLanded = false;
  const waitsAfter = (error: unknown) => {
    // A codec may refuse one value for ever, and no loss of the lease would end that wait.
    if (!isUnavailable(error) || error.code === "STORE_FULL" || isEncodeFailure(error))
      return false;
    mayHaveLanded ||= error.applied === "unknown";
    return !store.signal?.aborted && !caller.hasEnded && !caller.signal.aborted;
  };
  try {
    return await act(store);
  } catch (error) {
    if (!waitsAfter(error)) throw error;
  }
  // An abort cuts only the further tries short.
  const ends = store.signal ? AbortSignal.any([caller.signal, store.signal]) : caller.signal;
  const bounded = new BoundedStore(store, ends);
  try {
    return await untilAnswered(() => act(bounded), runtime, ends, waitsAfter);
  } catch (error) {
    throw mayHaveLanded ? asUnknown(error) : error;
  }
}
