/**
 * Reports in the store that the main thread's event loop is blocked.
 *
 * A separate thread renews a worker's lease, so a worker with a blocked event loop still looks
 * alive. That thread therefore runs the loop below: it pings the main thread, writes a key when the
 * ping stays unanswered for several intervals, and deletes the key once the answer arrives. The
 * loop counts intervals instead of measuring time, so that a process which was suspended as a whole
 * is not reported.
 */
import { Wakeup } from "../base/async/wakeup.ts";
import type { Clock } from "../base/time/clock.ts";
import { del, put, type Write } from "../store/part.ts";
import type { Lease, Store } from "../store/store.ts";

const INTERVAL_MS_MAX = 5_000;
/** The event loop counts as blocked when a ping is unanswered for this many intervals. */
const BLOCKED_AFTER_INTERVALS = 6;

/**
 * Pings the main thread until `signal` aborts. While that thread is blocked, `key` exists, is
 * attached to the lease, and holds the time of the unanswered ping (`at`). Never rejects.
 */
export async function reportBlockedLoop(
  { store, clock, lease }: { readonly store: Store; readonly clock: Clock; readonly lease: Lease },
  key: string,
  ping: () => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  let pending: { readonly at: number; rounds: number } | undefined;
  /** Whether the key exists; `undefined` after a write whose outcome is unknown. */
  let isReported: boolean | undefined = false;
  while (!signal.aborted) {
    if (pending) pending.rounds += 1;
    else {
      pending = { at: clock.now(), rounds: 0 };
      void ping().then(() => {
        pending = undefined;
      });
    }
    const isBlocked = pending.rounds >= BLOCKED_AFTER_INTERVALS;
    if (isBlocked !== isReported) {
      const value = Buffer.from(JSON.stringify({ v: 1, at: pending.at }));
      const writes: Write[] = [isBlocked ? put(key, value, lease.id) : del(key)];
      isReported = await store.commit([{ guards: [], writes }]).then(
        () => isBlocked,
        () => undefined,
      );
    }
    await new Wakeup().waitFor(Math.min(lease.ttlMs / 3, INTERVAL_MS_MAX), clock, signal);
  }
}
