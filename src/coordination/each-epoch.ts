import { onAbort } from "../base/async/aborted.ts";
import { sharedAbort } from "../base/async/shared-abort.ts";
import { EpochStore } from "../store/epoch-store.ts";
import type { Store } from "../store/store.ts";

/**
 * Runs `live`, and again each time the store loses writes, which ends an *epoch*
 * (`store/epochs.ts`). `live` gets a view of the store and a signal that both end with the epoch.
 * Throws what `live` throws within its epoch.
 */
export async function inEachEpoch(
  store: Store,
  signal: AbortSignal,
  live: (store: Store, ends: AbortSignal) => Promise<void>,
): Promise<void> {
  while (!signal.aborted) {
    const view = new EpochStore(store);
    const ending = sharedAbort();
    const forget = [signal, view.ended].map((each) => onAbort(each, (why) => ending.abort(why)));
    try {
      await live(view, ending.signal);
    } catch (error) {
      if (!view.ended.aborted) throw error;
    } finally {
      for (const each of forget) each();
    }
    if (!view.ended.aborted) return;
  }
}
