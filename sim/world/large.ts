/** Worlds whose store takes more than etcd, and in which some inputs need that. */
import { type AllLimits, POSTGRES_LIMITS, VALUE_BYTES_MAX } from "../../src/store/limits.ts";
import type { Part } from "../../src/store/part.ts";
import type { Plan } from "./plan-data.ts";

/** The proportions of PostgreSQL, scaled down to a payload that just exceeds a commit on etcd. */
export const SCALED_PAYLOAD_BYTES = 1_400_000;
export const SCALED_LIMITS: AllLimits = {
  ...POSTGRES_LIMITS,
  valueBytesMax: 2_275_000,
  commitBytesMax: 4_550_000,
};

const LARGE_PADDING = "x".repeat(SCALED_PAYLOAD_BYTES - 20_000);
const LARGE_TASKS_MAX = 4;

/** The same plan, in which the first padded inputs are nearly as large as allowed. */
export function withLargeValues(plan: Plan): Plan {
  let left = LARGE_TASKS_MAX;
  const steps = plan.steps.map((step) => {
    const { act } = step;
    if (act.kind !== "enqueue" || !Object(act.input).padding || left === 0) return step;
    left -= 1;
    return { ...step, act: { ...act, input: { ...act.input, padding: LARGE_PADDING } } };
  });
  return { ...plan, steps, large: true };
}

/** The key of a large value that shares its commit with other parts, which then wait for it. */
export function sharedLargeKeyIn(parts: readonly Part[]): string | undefined {
  if (parts.length === 1) return undefined;
  return parts
    .flatMap(({ writes }) => writes)
    .find((write) => write.op === "put" && write.value.byteLength > VALUE_BYTES_MAX)?.key;
}
