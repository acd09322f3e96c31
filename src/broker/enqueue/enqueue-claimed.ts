/**
 * Enqueues a task with a claim: the key of `unique`, `throttle` or `debounce`.
 *
 * One part creates the task and its claim, and is refused if the claim has an entry. That entry is
 * read in the same commit. If the task that it names holds the claim, the caller gets that task: a
 * debounce postpones it, and its priority is raised to that of the most urgent caller. If the entry
 * is obsolete, the next try replaces it, guarded by its revision. The entry of a `unique` task is
 * deleted with the task, so an entry without a task means that the data is damaged. That is
 * repaired here. With `unique.replace`, the next try replaces the holder; see `replace.ts`.
 *
 * If the process dies, whatever was committed remains valid. If an answer is lost, the part's
 * witness shows whether it was applied. If it was not, the first copy may still arrive, so every
 * later store error has `applied: "unknown"`, even that of a read.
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
  let claimRevision = 0;
  let copyInFlight = false;
  /** The entry whose holder the next try replaces. */
  let held: Entry | undefined;
  const enqueue = async () => {
    const part = held
      ? await replacePart(store, encoded, held, clock.now())
      : enqueuePart(spec, bytes, claimRevision);
    const [result] = await commitWith(store, [part], ofEffect?.(spec.id), ofNew());
    const { applied, revision, reads, resent = false } = result as PartResult;
    copyInFlight ||= resent;
    const [sameId, entry] = reads;
    if (sameId) await requireSameName(store, spec, sameId);
    if (sameId) await requireJoinableById(store, spec, reads);
    if (applied || sameId) return { id: spec.id, revision, created: applied };
    // A replacement is also refused if the holder has changed, or the entry must be restored.
    const isSameEntry = (entry?.modRevision ?? 0) === claimRevision;
    const isFull = isSameEntry && (!spec.replace || (await store.get(ADMISSION_KEY)));
    if (isFull) throw nearlyFull(spec.id);
    if (spec.replace) {
      held = await restoredClaim(store, claimOf(spec) as string, clock.now());
      claimRevision = held?.modRevision ?? 0;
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
    throw copyInFlight ? asUnknown(error) : error;
  }
}

/** Joins the task that holds the claim; `undefined` when no task does. */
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
  if (id === caller) checkOwnKey(spec, id, task?.state);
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
