/**
 * Settles the tasks of committed transactions that the store could not take in, because their id
 * was taken; see `broker/enqueue/enqueue-in-transaction.ts`. Each step is guarded by the entry that
 * it settles, so two leaders do no harm.
 */

import { createIdSource } from "../base/time/ids.ts";
import { settleDeposit } from "../broker/enqueue/enqueue-in-transaction.ts";
import { firstChange, untilKeys } from "../coordination/until-keys.ts";
import { pagesOf } from "../store/range.ts";
import { REFUSED_RANGE } from "../task/keys/keyspace.ts";
import type { BeatDeps } from "./leadership.ts";

const PAGE = 100;

/** Works until `signal` aborts; returns immediately if the store has no inbox. */
export async function runRefusedDeposits(
  { store, clock, random }: BeatDeps,
  signal: AbortSignal,
): Promise<void> {
  const nextSequence = createIdSource(clock, random);
  const facts = () => ({ createdAt: clock.now(), sequence: nextSequence() });
  while (store.inbox && !signal.aborted) {
    let revision = 0;
    for await (const page of pagesOf(store, REFUSED_RANGE, { limit: PAGE })) {
      if (signal.aborted) return;
      revision ||= page.revision;
      await Promise.all(page.entries.map((entry) => settleDeposit(store, entry, facts())));
    }
    await untilKeys(store, [REFUSED_RANGE], { after: revision, signal }, firstChange);
  }
}
