/**
 * Enqueues a task that has `unique`, `throttle` or `debounce`. Only one task at a time may hold the
 * key of such an option. The store's entry for that key is the "claim", and names its holder.
 *
 * Normally one "part" (a conditional transaction) creates both the task and its claim. If the claim
 * exists, the part is refused and returns the claim's entry. Then one of three things happens:
 *
 * - The task that it names still holds the claim. The call "joins" that task: the caller gets its
 *   id, its priority is raised to that of the most urgent caller, and a debounce postpones it.
 * - The entry is obsolete. The next try overwrites it, provided that it is unchanged. This also
 *   repairs damaged data, where the entry of a `unique` task has outlived the task.
 * - With `unique.replace`, the next try cancels the holder and takes the claim (`replace.ts`).
 *
 * If the process dies, whatever was committed remains valid. After a lost response the store's
 * client sends the part again, and finds out whether it had been applied. If it had not, the first
 * request may still reach the store later. So from then on every store error has
 * `applied: "unknown"`, even that of a read.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { AGAIN, untilHeld } from "../../coordination/until-held.ts";
import { commitWith, type ExtrasFor } from "../../store/extras.ts";
import type { Entry, PartResult, Store } from "../../store/store.ts";
import { asUnknown, StoreBusyError } from "../../store/store-errors.ts";
import { claimOf } from "../../task/define/claim.ts";
import { requireJoinableById } from "../../task/enqueue/cancelling.ts";
import { checkOwnKey } from "../../task/enqueue/own-key.ts";
import { requireSameName } from "../../task/enqueue/same-name.ts";
import { ADMISSION_KEY } from "../../task/keys/keyspace.ts";
import { holderOf, requireJoinable, restoredClaim } from "../moves/claim-holder.ts";
import { debouncePart } from "../moves/debounce.ts";
import { raisedPart } from "../moves/edit.ts";
import { type EnqueueExtras, type EnqueueReceipt, enqueuePart, nearlyFull } from "./enqueue.ts";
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
  clock: Runtime["clock"],
  encoded: EncodedSpec,
  { ofEffect, ofNew }: EnqueueExtras,
): Promise<EnqueueReceipt> {
  const { spec, bytes } = encoded;
  // The revision at which the next try expects the claim; 0 if it expects none.
  let claimRevision = 0;
  let wasResent = false;
  /** With `replace`: the claim whose holder the next try cancels. */
  let entryToReplace: Entry | undefined;
  const enqueue = async () => {
    const part = entryToReplace
      ? await replacePart(store, encoded, entryToReplace, clock.now())
      : enqueuePart(spec, bytes, claimRevision);
    // `ofEffect` and `ofNew` supply the guards and writes that the producer adds to the commit.
    const [result] = await commitWith(store, [part], ofEffect?.(spec.id), ofNew());
    const { applied, revision, reads, resent = false } = result as PartResult;
    wasResent ||= resent;
    const [taskWithSameId, entry] = reads;
    if (taskWithSameId) await requireSameName(store, spec, taskWithSameId);
    if (taskWithSameId) await requireJoinableById(store, spec, reads);
    if (applied || taskWithSameId) return { id: spec.id, revision, created: applied };
    // If the id is free and the claim is as expected, the part was refused because the store is
    // full. With `replace` there are other causes, such as a change of the holder, so that is
    // checked.
    const isSameEntry = (entry?.modRevision ?? 0) === claimRevision;
    const isFull = isSameEntry && (!spec.replace || (await store.get(ADMISSION_KEY)));
    if (isFull) throw nearlyFull(spec.id);
    if (spec.replace) {
      // Reads the claim, after restoring it if the end of a replaced task has deleted it.
      entryToReplace = await restoredClaim(store, claimOf(spec) as string, clock.now());
      claimRevision = entryToReplace?.modRevision ?? 0;
      return AGAIN;
    }
    const joined =
      entry && (await join(store, clock.now(), encoded, { entry, revision }, ofEffect));
    if (joined) return joined;
    claimRevision = entry?.modRevision ?? 0;
    return AGAIN;
  };
  const busy = `The claim ${claimOf(spec)} kept changing, so task ${spec.id} was not accepted.`;
  try {
    return await untilHeld(enqueue, () => new StoreBusyError(`${busy} Try again later.`));
  } catch (error) {
    throw wasResent ? asUnknown(error) : error;
  }
}

/**
 * Joins the task that holds the claim. Returns `undefined` if no task does, and `AGAIN` if the
 * holder has changed meanwhile.
 */
async function join(
  store: Store,
  now: number,
  { spec, debounce, caller }: EncodedSpec,
  { entry, revision }: { readonly entry: Entry; readonly revision: number },
  extras: ExtrasFor | undefined,
): Promise<EnqueueReceipt | typeof AGAIN | undefined> {
  const holder = await holderOf(store, entry, now);
  if (!holder) return undefined;
  await requireJoinable(store, holder, spec);
  const { id, task } = holder;
  // The holder's own handler is making this call.
  if (id === caller) checkOwnKey(spec, id, task?.state);
  // The holder of a throttle comes without `task`, because its state does not matter.
  if (!debounce || !task) {
    const part = task && raisedPart(task, spec.priority, now);
    if (!part) return { id, revision, created: false };
    const [raised] = await commitWith(store, [part], extras?.(id));
    return raised?.applied ? { id, revision: raised.revision, created: false } : AGAIN;
  }
  const { input, limits, priority } = spec;
  const part = debouncePart(task, { input, limits, priority, tagged: spec, how: debounce }, now);
  const [moved] = await commitWith(store, [part], extras?.(id));
  if (!moved?.applied) return AGAIN;
  const replaced = debounce.payload === "last";
  return { id, revision: moved.revision, created: false, replaced };
}
