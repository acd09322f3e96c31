/**
 * Election of one leader among any number of candidates, in any number of processes.
 *
 * The leader is whoever holds one agreed key as a *session* (`session.ts`): a key with its own
 * lease, which its process keeps renewing. So the key is deleted when the leader stops, or within
 * the lease's TTL when its process dies. Candidates watch the key, and when it is gone, each tries
 * to create it. One succeeds, because the key must be absent; the others watch again.
 *
 * There may be two leaders for a moment: the lease of the first one is gone, but its process has
 * not noticed yet. So whatever a leader does must be harmless when two do it; leadership only saves
 * work. A leader whose session is lost stops leading and becomes a candidate again. The lease is
 * renewed on the calling thread, because a process with a blocked event loop cannot do a leader's
 * work and should be replaced.
 *
 * During an outage of the store nobody is elected, and a leader stops after 90% of its lease's TTL.
 * A process that dies after it got its lease, but before it wrote the key, leaves an unused lease.
 */
import type { Runtime } from "../base/async/loop.ts";
import type { Store } from "../store/store.ts";
import { StoreRefusedError } from "../store/store-errors.ts";
import { untilGone } from "./follower.ts";
import { openSession, type Session } from "./session.ts";

/** What an election is about. */
export interface ElectionOptions {
  readonly key: string;
  /** The key's value, which must differ from that of every other candidate. */
  readonly value: () => Uint8Array;
  /** Time after the leader's death until the key goes. */
  readonly ttlMs: number;
}

/**
 * Takes part in the election until `signal` aborts. After each victory `lead` is called with the
 * session and a signal that aborts when leadership ends; when `lead` returns, the session is
 * closed. Throws what the store throws, and can be called again afterwards.
 */
export async function standForElection(
  store: Store,
  runtime: Runtime,
  options: ElectionOptions,
  signal: AbortSignal,
  lead: (session: Session, signal: AbortSignal) => Promise<void>,
): Promise<void> {
  while (!signal.aborted) {
    await untilGone(store, { key: options.key, checkMs: options.ttlMs }, signal);
    if (signal.aborted) return;
    const session = await tryToWin(store, runtime, options);
    if (!session) continue;
    const ends = AbortSignal.any([signal, session.lost]);
    // Closes at once instead of waiting for the leader's last calls.
    ends.addEventListener("abort", () => void session.close(), { once: true });
    try {
      await lead(session, ends);
    } finally {
      await session.close();
    }
  }
}

/** Tries to create the leader's key. Returns `undefined` if another candidate holds it. */
async function tryToWin(
  store: Store,
  runtime: Runtime,
  { key, value, ttlMs }: ElectionOptions,
): Promise<Session | undefined> {
  try {
    // `here` renews the lease on this thread instead of the lease thread.
    return await openSession(store, runtime, { key, value: value(), ttlMs, here: true });
  } catch (error) {
    // Another candidate was faster.
    if (error instanceof StoreRefusedError && (await store.get(key))) return undefined;
    throw error;
  }
}
