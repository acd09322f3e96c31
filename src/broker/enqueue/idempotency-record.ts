/**
 * An *idempotency record* says that a call has taken effect, so that its repeat does nothing. It
 * serves calls whose id is not that of a task, and so does not depend on any task's retention.
 *
 * The record is written by the commit in which the call takes effect, and names the task that the
 * call has got. It is stored like the claim of a throttle, so the Beat removes it after four days.
 */
import { commitWith, type Extras, type ExtrasFor, joinExtras } from "../../store/extras.ts";
import { keyAbsent } from "../../store/part.ts";
import type { Entry, Store } from "../../store/store.ts";
import { idempotencyRecordKey } from "../../task/keys/claim-keys.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import { hasGivenId } from "../../task/records/position.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { claimWrites } from "../moves/claim-part.ts";
import { ID_RETENTION } from "../moves/retention.ts";
import type { EnqueueReceipt } from "./enqueue.ts";

/** Ends an enqueue whose record exists. */
class Repeated extends Error {
  readonly record: Entry;

  constructor(record: Entry) {
    super(`The call of ${record.key} has taken effect already.`);
    this.record = record;
  }
}

interface OnceCall {
  /** The name of the call's record. */
  readonly once: string;
  readonly spec: SpecRecord;
  readonly now: number;
  /** What else belongs into the commit in which the call takes effect. */
  readonly withEffect: ExtrasFor | undefined;
}

/**
 * Runs `enqueue` unless the call has a record; it then answers with the task of the first time.
 * `enqueue` must add the extras that it gets to the part in which it takes effect.
 */
export async function enqueueUnlessRecorded(
  store: Store,
  { once, spec, now, withEffect }: OnceCall,
  enqueue: (withEffect: ExtrasFor) => Promise<EnqueueReceipt>,
): Promise<EnqueueReceipt> {
  const key = idempotencyRecordKey(once);
  let isRecorded = false;
  const recordFor = (id: string): Extras => ({
    guards: [keyAbsent(key)],
    writes: claimWrites(key, { id, until: now + ID_RETENTION.succeededMs }),
    settle: ({ applied, found: [record], didFit }) => {
      if (!applied && record) throw new Repeated(record);
      isRecorded = applied && didFit;
    },
  });
  try {
    const receipt = await enqueue((id) => joinExtras(withEffect?.(id), recordFor(id)));
    // A call that joins a task may commit nothing.
    if (!isRecorded) await commitWith(store, [{ guards: [], writes: [] }], recordFor(receipt.id));
    return receipt;
  } catch (error) {
    if (!(error instanceof Repeated)) throw error;
    const { id } = decodeClaim(error.record.value);
    // A generated id in the record is from an earlier try of this very call.
    return { id, revision: error.record.modRevision, created: id === spec.id && !hasGivenId(spec) };
  }
}
