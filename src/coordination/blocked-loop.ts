/**
 * The lease thread keeps renewing while the main thread's event loop is blocked, so it pings that
 * thread and reports a block. It counts unanswered pings, not time, to ignore a suspended process.
 */
import { Wakeup } from "../base/async/wakeup.ts";
import type { Clock } from "../base/time/clock.ts";
import { del, put, type Write } from "../store/part.ts";
import type { Lease, Store } from "../store/store.ts";

const ROUND_MS_MAX = 5_000;
const ROUNDS = 6;

/** Keeps `key`, with `{at}`, on the lease while `ping` goes unanswered. Never rejects. */
export async function reportBlockedLoop(
  { store, clock, lease }: { readonly store: Store; readonly clock: Clock; readonly lease: Lease },
  key: string,
  ping: () => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  let pending: { readonly at: number; rounds: number } | undefined;
  /** `undefined` after a write whose outcome is unknown. */
  let isReported: boolean | undefined = false;
  while (!signal.aborted) {
    if (pending) pending.rounds += 1;
    else {
      pending = { at: clock.now(), rounds: 0 };
      void ping().then(() => {
        pending = undefined;
      });
    }
    const isBlocked = pending.rounds >= ROUNDS;
    if (isBlocked !== isReported) {
      const value = Buffer.from(JSON.stringify({ v: 1, at: pending.at }));
      const writes: Write[] = [isBlocked ? put(key, value, lease.id) : del(key)];
      isReported = await store.commit([{ guards: [], writes }]).then(
        () => isBlocked,
        () => undefined,
      );
    }
    await new Wakeup().waitFor(Math.min(lease.ttlMs / 3, ROUND_MS_MAX), clock, signal);
  }
}
