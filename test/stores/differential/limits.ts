import * as fc from "fast-check";
import { extent } from "../../support/extent.ts";
import { HANG_MS } from "../../support/hang.ts";

/** Sequences that are tried in one run of the tests. */
export const RUNS: number = extent(200, 2_000);

/** The test's own limit. */
export const TEST_MS_MAX = 300_000;

/**
 * Has fast-check tell what it found, with its seed, before the test's limit ends everything: a
 * watch that never delivers fails its sequence, and the search for a shorter one stops.
 */
export function underLimits(numRuns: number): fc.Parameters<unknown> {
  const whole = fc.interruptAfterTimeLimit(TEST_MS_MAX * 0.8, { failOnInterrupt: true });
  return { numRuns, plugins: [fc.timeout(HANG_MS), whole] };
}
