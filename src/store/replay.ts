/**
 * Reads the recent changes of a key range from the store's history, as for a task's history. It
 * starts a watch at a past revision, and collects events until it reaches `until` or falls silent.
 * If the start was compacted, it begins again at the oldest revision that is left.
 */
import type { Clock } from "../base/time/clock.ts";
import type { KeyRange } from "./range.ts";
import type { Revision, Store, WatchEvent } from "./store.ts";
import { HistoryLostError } from "./store-errors.ts";

/** Which changes to read. */
export interface ReplayOptions {
  readonly after: Revision;
  /** The last revision of interest. */
  readonly until: Revision;
  /**
   * If the last changes up to `until` lie outside of the range, no event marks the end: then a
   * silence of this length does.
   */
  readonly silenceMs: number;
}

/** The changes that were found. */
export interface Replayed {
  /** The revision after which they begin; later than requested if the history is shorter. */
  readonly after: Revision;
  readonly events: readonly WatchEvent[];
}

/** Reads the past changes of a range. */
export async function replay(
  store: Store,
  clock: Clock,
  range: KeyRange,
  { after, until, silenceMs }: ReplayOptions,
): Promise<Replayed> {
  const events: WatchEvent[] = [];
  // Nothing follows that a watch could deliver.
  if (after >= until) return { after, events };
  const silence = new AbortController();
  // Starts the silence timer, and returns the function that cancels it. It uses `sleep`, which
  // keeps the process alive; a plain timer and a watch on a store in memory do not.
  const listen = () => {
    const heard = new AbortController();
    clock.sleep(silenceMs, heard.signal).then(
      () => silence.abort(),
      () => {},
    );
    return () => heard.abort("heard");
  };
  let cancel = listen();
  try {
    // The range may be the whole store, so the checks of watches must not read it.
    const options = { after, signal: silence.signal, check: { isHuge: true } };
    for await (const batch of store.watch(range, options)) {
      events.push(...batch.events);
      if (batch.revision >= until) break;
      cancel();
      cancel = listen();
    }
  } catch (error) {
    const compacted = error instanceof HistoryLostError ? error.compactRevision : 0;
    if (compacted <= after) throw error;
    return replay(store, clock, range, { after: compacted, until, silenceMs });
  } finally {
    cancel();
  }
  return { after, events };
}
