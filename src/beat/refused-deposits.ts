/**
 * Settles the tasks of committed transactions that the store could not take in, because their id
 * was taken; see `broker/enqueue/enqueue-in-transaction.ts`. Each step is guarded by the entry that
 * it settles, so two leaders do no harm.
 */
import { createIdSource } from "../base/ids.ts";
import { settleDeposit } from "../broker/enqueue/enqueue-in-transaction.ts";
import { REFUSED_RANGE } from "../task/keys/keyspace.ts";
import type { Household } from "./leadership.ts";

const PAGE = 100;

/** Works until `signal` aborts; returns immediately if the store has no inbox. */
export async function runRefusedDeposits(
  { store, clock, random }: Household,
  signal: AbortSignal,
): Promise<void> {
  const nextSequence = createIdSource(clock, random);
  const facts = () => ({ createdAt: clock.now(), sequence: nextSequence() });
  while (store.inbox && !signal.aborted) {
    const { entries, revision, more } = await store.range(REFUSED_RANGE, { limit: PAGE });
    await Promise.all(entries.map((entry) => settleDeposit(store, entry, facts())));
    if (more) continue;
    for await (const { events } of store.watch(REFUSED_RANGE, { after: revision, signal })) {
      if (events.length > 0) break;
    }
  }
}
