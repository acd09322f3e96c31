/**
 * Keeps a transaction from committing on top of a failover that the store's driver has not noticed.
 *
 * A transaction uses the application's connections, and may reach a promoted replica before any
 * call of the store does. So each one reports its *place*: the start of its server, and its
 * database. Before the first one at a new place goes on, the store is asked (`store/epochs.ts`).
 */
import { remember } from "../../../base/collections/remember.ts";
import type { StepsHost } from "../engine/host.ts";

const PLACES_MAX = 1_000;

/** By the end of an epoch: the places that were seen in it before a proof. */
const proven = new WeakMap<AbortSignal, Map<string, true>>();

/**
 * Resolves if a transaction at `place` may go on.
 *
 * @throws StoreError when the store does not answer, or the epoch of the attempt has ended.
 */
export async function requireProven(
  { store, epochEnded }: StepsHost,
  place: string,
): Promise<void> {
  if (!store.epochs || !epochEnded) return;
  const places = proven.get(epochEnded) ?? new Map<string, true>();
  proven.set(epochEnded, places);
  if (!places.has(place)) await store.epochs.prove();
  epochEnded.throwIfAborted();
  remember(places, place, true, PLACES_MAX);
}
