import type { CancelDetails, CancelRecord } from "../../task/records/records.ts";

/** What a cancelled task's state keeps of the request to cancel it: all but the grace period. */
export function cancelFacts({ graceMs: _grace, ...rest }: CancelRecord): CancelDetails {
  return rest;
}
