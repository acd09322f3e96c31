import type { CancelFacts, CancelRecord } from "../../task/records/records.ts";

/** The facts of a requested cancellation, without its grace period. */
export function cancelFacts({ graceMs: _grace, ...facts }: CancelRecord): CancelFacts {
  return facts;
}
