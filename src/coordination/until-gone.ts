import type { Clock } from "../base/time/clock.ts";
import { keyRange } from "../store/range.ts";
import type { Entry, Store, WatchBatch } from "../store/store.ts";
import { follow } from "./follower.ts";

/**
 * Resolves when a key does not exist, or when `signal` aborts. In case a watch fell silent, the key
 * is also read every `pollMs`.
 */
export async function untilGone(
  store: Store,
  clock: Clock,
  { key, pollMs }: { readonly key: string; readonly pollMs: number },
  signal: AbortSignal,
): Promise<void> {
  const gone = new AbortController();
  const sink = {
    reset: (entries: readonly Entry[]) => {
      if (entries.length === 0) gone.abort();
    },
    apply: ({ events }: WatchBatch) => {
      if (events.at(-1)?.type === "delete") gone.abort();
    },
  };
  while (!gone.signal.aborted && !signal.aborted) {
    const round = new AbortController();
    const cancel = clock.after(pollMs, () => round.abort());
    try {
      const ends = AbortSignal.any([signal, gone.signal, round.signal]);
      await follow(store, keyRange(key), sink, ends);
    } finally {
      cancel();
    }
  }
}
