import type { Store } from "../../src/store/store.ts";

/** A lease that outlasts every test. Where it has to end, the test revokes it. */
export const LONG_LEASE_MS = 600_000;

/** The main thread renews a Beat's lease, so a busy machine can cost it the default of 5 s. */
export const STEADY_BEAT = { leaseTtl: LONG_LEASE_MS } as const;

/** Ends the lease of a key as its expiry would. Does nothing if the key is gone. */
export async function revokeLeaseOf(store: Store, key: string): Promise<void> {
  const lease = (await store.get(key))?.lease;
  if (lease !== undefined) await store.revoke(lease);
}
