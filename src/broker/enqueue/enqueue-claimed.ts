/**
 * Enqueues a task that has `unique`, `throttle` or `debounce`. Only one task at a time may hold the
 * key of such an option. The store's entry for that key is the "claim", and names its holder.
 *
 * Normally one part creates both the task and its claim. If the claim exists, the part is refused
 * and returns the claim. Then one of three things happens:
 *
 * - The task that it names still holds the claim. The call "joins" that task: the caller gets its
 *   id, its priority is raised to that of the most urgent caller, and a debounce postpones it.
 * - The claim is obsolete. The next try overwrites it, provided that it is unchanged. This also
 *   repairs damaged data, where the claim of a `unique` task has outlived the task.
 * - With `unique.replace`, the next try cancels the holder and takes the claim (`replace.ts`).
 *
 * An item of a `collected` task joins the holder by being added to its list (`add-item.ts`).
 */

import type { Clock } from "../../base/time/clock.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { commitWith } from "../../store/extras.ts";
import type { Entry, PartResult, Store } from "../../store/store.ts";
import { asUnknown, StoreBusyError } from "../../store/store-errors.ts";
import { claimOf } from "../../task/define/claim.ts";
import { requireJoinableById } from "../../task/enqueue/cancelling.ts";
import { requireNoClash } from "../../task/enqueue/join-check.ts";
import { checkOwnKey } from "../../task/enqueue/own-key.ts";
import { ADMISSION_KEY } from "../../task/keys/keyspace.ts";
import {
  type Holder,
  readClaimHolder,
  readOrRestoreClaim,
  requireJoinable,
} from "../moves/claim-holder.ts";
import { withoutDeadlineOf } from "../moves/claim-part.ts";
import { debouncePart } from "../moves/debounce.ts";
import { raisePriorityPart } from "../moves/edit.ts";
import { addItem, queuedBehind } from "./add-item.ts";
import {
  type EnqueueExtras,
  type EnqueueReceipt,
  enqueuePart,
  nearlyFull,
  ownResult,
} from "./enqueue.ts";
import { replacePart } from "./replace.ts";
import type { EncodedSpec } from "./spec.ts";

/**
 * Creates a task, or joins the one that holds its claim.
 *
 * @throws StoreNearlyFullError (`STORE_NEARLY_FULL`) when the store accepts no new tasks.
 * @throws StoreBusyError (`STORE_BUSY`) when the claim changed during each of 200 tries.
 */
export async function enqueueClaimed(
  store: Store,
  clock: Clock,
  encoded: EncodedSpec,
  extras: EnqueueExtras,
): Promise<EnqueueReceipt> {
  const { withEffect, layoutCheck, isAdmitted } = extras;
  const { spec } = encoded;
  /** What the next try stores. */
  let placed = encoded;
  /** The claim that the next try overwrites. The first try expects none. */
  let expectedClaim: Entry | undefined;
  let wasResent = false;
  const tryEnqueue = async () => {
    const expectedRevision = expectedClaim?.modRevision ?? 0;
    let part =
      spec.replace && expectedClaim
        ? await replacePart(store, encoded, expectedClaim, clock.now(), isAdmitted)
        : enqueuePart(placed.spec, placed.bytes, { staleClaim: expectedRevision, isAdmitted });
    if (spec.collected && expectedClaim) part = withoutDeadlineOf(expectedClaim, part);
    const [result] = await commitWith(store, [part], withEffect?.(spec.id), layoutCheck());
    const { applied, revision, reads, resent = false } = ownResult(part, result as PartResult);
    wasResent ||= resent;
    if (applied) return { id: spec.id, revision, created: true };
    // The part has three guards that can fail: the id is free, the claim is as expected, and the
    // store has space. With `replace`, the holder must be unchanged too.
    const [taskWithSameId, claim] = reads;
    if (taskWithSameId) {
      await requireNoClash(store, spec, taskWithSameId);
      await requireJoinableById(store, spec, reads);
      return { id: spec.id, revision, created: false };
    }
    const isClaimAsExpected = (claim?.modRevision ?? 0) === expectedRevision;
    const mayLackSpace = isClaimAsExpected && !isAdmitted;
    const isStoreFull = mayLackSpace && (!spec.replace || (await store.get(ADMISSION_KEY)));
    if (isStoreFull) throw nearlyFull(spec.id);
    if (spec.replace) {
      // Reads the claim, after restoring it if the end of a replaced task has deleted it.
      expectedClaim = await readOrRestoreClaim(store, claimOf(spec) as string, clock.now());
      return AGAIN;
    }
    const now = clock.now();
    const holder = claim && (await readClaimHolder(store, claim, now));
    const joined = holder && (await joinHolder(store, now, encoded, holder, revision, extras));
    if (joined) return joined;
    if (spec.collected && holder?.task) placed = queuedBehind(holder.task, encoded);
    expectedClaim = claim;
    return AGAIN;
  };
  const busy = `The claim ${claimOf(spec)} kept changing, so task ${spec.id} was not accepted.`;
  try {
    return await untilHeld(tryEnqueue, () => new StoreBusyError(`${busy} Try again later.`));
  } catch (error) {
    // After a lost response, the first copy of a part may still reach the store. So no later error
    // may say that nothing was stored, not even that of a read.
    throw wasResent ? asUnknown(error) : error;
  }
}

/** Returns `undefined` if the call needs its own task, and `AGAIN` if the holder has changed. */
async function joinHolder(
  store: Store,
  now: number,
  encoded: EncodedSpec,
  holder: Holder,
  revision: number,
  extras: EnqueueExtras,
): Promise<EnqueueReceipt | typeof AGAIN | undefined> {
  const { spec, debounce, caller } = encoded;
  if (spec.collected && holder.task) return addItem(store, now, encoded, holder.task, extras);
  // A debounce with the key of a list, as from another release, must not replace its items.
  if (holder.task?.spec.collected) return undefined;
  await requireJoinable(store, holder, spec);
  const { id, task } = holder;
  // The holder's own handler is making this call.
  if (id === caller) checkOwnKey(spec, id, task?.state);
  // The holder of a throttle comes without `task`, because its state does not matter.
  if (!debounce || !task) {
    const part = task && raisePriorityPart(task, spec.priority, now);
    if (!part) return { id, revision, created: false };
    const [raised] = await commitWith(store, [part], extras.withEffect?.(id));
    return raised?.applied ? { id, revision: raised.revision, created: false } : AGAIN;
  }
  // The waiting task is postponed, and may get the input, limits, priority and tags of this call.
  const { input, limits, priority } = spec;
  const part = debouncePart(task, { input, limits, priority, tagged: spec, how: debounce }, now);
  const [moved] = await commitWith(store, [part], extras.withEffect?.(id));
  if (!moved?.applied) return AGAIN;
  const replaced = debounce.payload === "last";
  return { id, revision: moved.revision, created: false, replaced };
}
