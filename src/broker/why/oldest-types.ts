/** Tells from a sample of waiting tasks which type most of the oldest ones have. */

/** How many tasks count as the oldest. Fewer than `min` show nothing. */
const OLDEST = { min: 3, max: 25 };

/** A waiting task in a sample. */
export interface SampledAge {
  /** Empty if it was not read. */
  readonly name: string;
  readonly readyAt: number;
  /** Unsampled tasks follow it, which may be older than the rest of the sample. */
  readonly precedesUnsampled?: boolean;
}

/** The oldest of these tasks, in order, as far as no unsampled one can be among them. */
export function oldestOf(tasks: readonly SampledAge[]): SampledAge[] {
  const oldest = tasks.toSorted((a, b) => a.readyAt - b.readyAt).slice(0, OLDEST.max);
  const last = oldest.findIndex(({ precedesUnsampled }) => precedesUnsampled);
  return last < 0 ? oldest : oldest.slice(0, last + 1);
}

/** The type of more than half of the result of {@link oldestOf}, if there is one. */
export function mainTypeOf(oldest: readonly SampledAge[]): string | undefined {
  if (oldest.length < OLDEST.min) return undefined;
  const types = [...Map.groupBy(oldest, ({ name }) => name)];
  const [name] = types.find(([, tasks]) => 2 * tasks.length > oldest.length) ?? [];
  return name || undefined;
}
