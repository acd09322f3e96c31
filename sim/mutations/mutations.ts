/**
 * Known bugs, put back: mistakes that other queues have shipped, or that this one had until the
 * simulation found them. Each is a small change of a source file, and each must be found; otherwise
 * the checks have become blind.
 */
import type { ClusterPlan } from "../cluster/plan.ts";
import type { FleetPlan } from "../fleet/run-fleet.ts";
import type { Invariant } from "../oracle/finding.ts";
import type { Plan } from "../world/plan-data.ts";

/** A known bug and how to put it back. */
export interface Mutation {
  readonly name: string;
  /** Its effect for users. */
  readonly bug: string;
  /** Which project had it. */
  readonly source: string;
  readonly edits: readonly Edit[];
  /** The invariants that find it; in its plan, any of them may be the first. */
  readonly caughtBy: readonly Invariant[];
  /** The situation that shows it, in one sentence. */
  readonly when: string;
  /**
   * A plan that finds the bug with any seed, and finds nothing in the unchanged sources. Without
   * one, the aimed faults of ordinary seeds must find it.
   */
  readonly plan?: Plan | ClusterPlan | FleetPlan;
}

/** A change of one file, in which `find` must occur exactly once. */
export interface Edit {
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}
