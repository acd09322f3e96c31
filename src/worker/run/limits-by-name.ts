/** Completes the limits of a task that was enqueued by name, or by a stored schedule. */
import { resolveLimits } from "../../task/define/limit-options.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import type { Counts } from "../../task/records/counts.ts";
import { isFirstTry } from "../../task/records/current.ts";
import type { LimitRecord } from "../../task/records/limit-record.ts";
import type { SpecRecord } from "../../task/records/records.ts";

/**
 * Whether a task with `byName` has run under its limits already. Any that it lacks then come from a
 * deploy (`added-limits.ts`). A new input or a restart may have dropped some, which must return.
 */
export function hasRunUnderLimits({ newInputs, signalsRead }: SpecRecord, counts: Counts): boolean {
  return !isFirstTry(counts) && newInputs === undefined && signalsRead === undefined;
}

/**
 * The task's limits with those of its definition; `undefined` if that changes nothing. `input` has
 * passed the schema.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if a key or cost cannot be computed.
 */
export function completedLimits(
  task: RegisteredTask,
  spec: SpecRecord,
  counts: Counts,
  input: unknown,
): readonly LimitRecord[] | undefined {
  if (spec.byName?.includes("limit") || hasRunUnderLimits(spec, counts)) return undefined;
  const defined = resolveLimits(spec.name, task.limit, undefined, input) ?? [];
  const stored = spec.limits ?? [];
  const missing = defined.filter(({ name }) => !stored.some((limit) => limit.name === name));
  // A schedule has the keys from its creation. A run that has begun keeps them, and its permits.
  const takesNewKeys = spec.schedule !== undefined && counts.attempt === 1 && isFirstTry(counts);
  const withNewKey = (limit: LimitRecord) =>
    defined.find(({ name, key }) => name === limit.name && key !== limit.key) ?? limit;
  const limits = [...(takesNewKeys ? stored.map(withNewKey) : stored), ...missing];
  return limits.some((limit, index) => limit !== stored[index]) ? limits : undefined;
}
