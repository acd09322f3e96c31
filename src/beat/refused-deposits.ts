/**
 * A loop of the leading Beat for stores on PostgreSQL, where users can enqueue a task inside their
 * own database transaction. That leaves a row (a "deposit") in an inbox table, from which the task
 * enters the store after the commit.
 *
 * If another task has taken the id by then, the deposit is put under `refused/`. This loop passes
 * each such entry to `settleDeposit`, which joins it to the existing task, creates the task after
 * all, or records it as failed. Then it waits for new entries. Each write applies only if the entry
 * is unchanged, so two leaders do no harm.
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
  const newSpecFields = () => ({ createdAt: clock.now(), sequence: nextSequence() });
  while (store.inbox && !signal.aborted) {
    let revision = 0;
    for await (const page of pagesOf(store, REFUSED_RANGE, { limit: PAGE })) {
      if (signal.aborted) return;
      revision ||= page.revision;
      await Promise.all(page.entries.map((entry) => settleDeposit(store, entry, newSpecFields())));
    }
    await untilKeys(store, [REFUSED_RANGE], { after: revision, signal }, firstChange);
  }
}
