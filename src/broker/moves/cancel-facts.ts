import { chosenDueAt } from "../../task/records/current.ts";
import type { CancelDetails, CancelRecord, SpecRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";

/** Adds the due time that was chosen for the task, if it has one, for a retry to keep. */
export function withChosenDueAt(
  cancel: CancelDetails,
  spec: SpecRecord,
  state: StateRecord,
): CancelDetails {
  const dueAt = chosenDueAt(spec, state);
  return dueAt === undefined ? cancel : { ...cancel, dueAt };
}

/** What a cancelled task's state keeps of the request to cancel it: all but the grace period. */
export function cancelFacts({ graceMs: _grace, ...rest }: CancelRecord): CancelDetails {
  return rest;
}
