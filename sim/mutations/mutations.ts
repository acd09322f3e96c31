/**
 * Known bugs, put back: mistakes that other queues have shipped, or that this one had until the
 * simulation found them. Each is a small change of a source file, and each must be found; otherwise
 * the checks have become blind.
 */
import type { ClusterPlan } from "../cluster/plan.ts";
import type { FleetPlan } from "../fleet/run-fleet.ts";
import type { Invariant } from "../oracle/finding.ts";
import type { Plan } from "../world/plan.ts";
import { ATTEMPT_MUTATIONS } from "./attempt-mutations.ts";
import { BLAME_MUTATIONS } from "./blame-mutations.ts";
import { BUDGET_MUTATIONS } from "./budget-mutations.ts";
import { CARRY_MUTATIONS } from "./carry-mutations.ts";
import { CLOCK_MUTATIONS } from "./clock-mutations.ts";
import { CLUSTER_MUTATIONS } from "./cluster-mutations.ts";
import { FLEET_MUTATIONS } from "./fleet-mutations.ts";
import { FLOW_MUTATIONS } from "./flow-mutations.ts";
import { IDLE_MUTATIONS } from "./idle-mutations.ts";
import { LIMIT_MUTATIONS } from "./limit-mutations.ts";
import { MAP_MUTATIONS } from "./map-mutations.ts";
import { OVER_MUTATIONS } from "./over-mutations.ts";
import { PROMISE_MUTATIONS } from "./promise-mutations.ts";
import { RESTART_MUTATIONS } from "./restart-mutations.ts";
import { RESTORE_MUTATIONS } from "./restore-mutations.ts";
import { SHORTCUT_MUTATIONS } from "./shortcut-mutations.ts";
import { START_MUTATIONS } from "./start-mutations.ts";
import { STEP_MUTATIONS } from "./step-mutations.ts";
import { STORE_MUTATIONS } from "./store-mutations.ts";
import { TIME_MUTATIONS } from "./time-mutations.ts";

/** A known bug and how to put it back. */
export interface Mutation {
  readonly name: string;
  /** Its effect for users. */
  readonly bug: string;
  /** Which project had it. */
  readonly source: string;
  readonly edits: readonly Edit[];
  /** The invariants that find it; any of them may be the first. */
  readonly caughtBy: readonly Invariant[];
  /** What happens in its plan, in one sentence. */
  readonly when: string;
  /** A plan that finds the bug with any seed, and finds nothing in the unchanged sources. */
  readonly plan: Plan | ClusterPlan | FleetPlan;
}

/** A change of one file, in which `find` must occur exactly once. */
export interface Edit {
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

/** All known bugs. */
export const MUTATIONS: readonly Mutation[] = [
  ...ATTEMPT_MUTATIONS,
  ...BLAME_MUTATIONS,
  ...TIME_MUTATIONS,
  ...CLOCK_MUTATIONS,
  ...STORE_MUTATIONS,
  ...FLOW_MUTATIONS,
  ...STEP_MUTATIONS,
  ...MAP_MUTATIONS,
  ...OVER_MUTATIONS,
  ...RESTART_MUTATIONS,
  ...CARRY_MUTATIONS,
  ...LIMIT_MUTATIONS,
  ...BUDGET_MUTATIONS,
  ...IDLE_MUTATIONS,
  ...START_MUTATIONS,
  ...CLUSTER_MUTATIONS,
  ...RESTORE_MUTATIONS,
  ...FLEET_MUTATIONS,
  ...SHORTCUT_MUTATIONS,
  ...PROMISE_MUTATIONS,
];
