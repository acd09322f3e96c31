/**
 * Keeps a transaction from committing on top of a failover that the store's driver has not noticed.
 *
 * A transaction uses the application's connections, and may reach a promoted replica before any
 * call of the store does. So each one reports its *location*: the start of its server, and its
 * database. At a new location, it is rolled back before its function is called, and repeated once
 * the store has checked for lost writes (`store/epochs.ts`).
 */
import { remember } from "../../../base/collections/remember.ts";
import type { StepsHost } from "../engine/host.ts";

const LOCATIONS_MAX = 1_000;

/** The checked locations of each epoch (a time without lost writes), by its end signal. */
const proven = new WeakMap<AbortSignal, Map<string, true>>();

/**
 * Whether a transaction at `location` may go on.
 *
 * @throws HistoryLostError (`HISTORY_LOST`) when the epoch of the attempt has ended.
 */
export function isProven({ store, epochEnded }: StepsHost, location: string): boolean {
  if (!store.epochs || !epochEnded) return true;
  epochEnded.throwIfAborted();
  return proven.get(epochEnded)?.has(location) === true;
}

/**
 * Has the store check for lost writes, after a transaction has seen `location`. That transaction
 * must have ended: behind a pooler, it may hold the connection that the store needs.
 *
 * @throws StoreError when the store does not answer, or the epoch of the attempt has ended.
 */
export async function prove({ store, epochEnded }: StepsHost, location: string): Promise<void> {
  if (!store.epochs || !epochEnded) return;
  await store.epochs.prove();
  epochEnded.throwIfAborted();
  const locations = proven.get(epochEnded) ?? new Map<string, true>();
  proven.set(epochEnded, locations);
  remember(locations, location, true, LOCATIONS_MAX);
}
