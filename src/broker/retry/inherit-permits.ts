import { keyUnchanged, type Part, put } from "../../store/part.ts";
import type { Store } from "../../store/store.ts";
import { heldKey, parsePermitKey, poolOf } from "../../task/keys/limit-keys.ts";
import { listHolds, type PermitHold } from "../../task/nodes/node-permits.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";

/**
 * The spec of the next run, and what its commit needs. It inherits no permit that was taken for
 * another input, or by an earlier task of this id, because it may take down another node.
 */
export async function inheritPermits(
  store: Store,
  task: StoredTask,
  next: SpecRecord,
  isSameInput: boolean,
): Promise<Part & { readonly spec: SpecRecord }> {
  const { limits = [], ...unlimited } = next;
  const holds = limits.length > 0 ? await listHolds(store, `${task.id}#`, task.stateRevision) : [];
  const inputSince = next.inputSince ?? task.createRevision;
  const covers = ({ record, revision }: PermitHold, limit: LimitRecord) =>
    isSameInput &&
    (record.since || revision) >= inputSince &&
    parsePermitKey(record.permit)?.pool === poolOf(limit);
  const isUsed = (hold: PermitHold) => limits.some((limit) => covers(hold, limit));
  const open = limits.filter((limit) => !holds.some((hold) => covers(hold, limit)));
  const changed = holds.filter((hold) => isUsed(hold) || hold.record.inherited);
  const heir = { ...unlimited, ...(open.length > 0 && { limits: open }), inherited: limits };
  return {
    spec: open.length < limits.length ? heir : next,
    guards: changed.map(({ record, revision }) => keyUnchanged(heldKey(record), revision)),
    writes: changed.map((hold) => {
      const record = { ...hold.record, inherited: isUsed(hold) ? 1 : undefined };
      return put(heldKey(record), encodeRecord(record));
    }),
  };
}
