/**
 * Election of one leader among any number of candidates, in any number of processes.
 *
 * The leader is whoever holds the key. The key is attached to a session's lease, so it goes when
 * the leader stops, or within the lease's time when its process dies. Candidates follow the key,
 * and when it is gone, each tries to open a session under it. One succeeds, because the key must be
 * absent; the others follow again.
 *
 * There may be two leaders for a moment: the lease of the first one is gone, but its process has
 * not noticed yet. So whatever a leader does must be harmless when two do it; leadership only saves
 * work. A leader whose session is lost stops leading and becomes a candidate again. The lease is
 * renewed on this very thread, because a process with a blocked event loop cannot do a leader's
 * work and should be replaced.
 *
 * While the store is away nobody is elected, and a leader stops after 0.9 of its lease. A process
 * that dies between grant and put leaves a lease without a key.
 *
 * A *session* is a key with its own lease, which its process keeps renewing (`session.ts`).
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
