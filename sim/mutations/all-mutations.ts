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
import { LIST_MUTATIONS } from "./list-mutations.ts";
import { MAP_MUTATIONS } from "./map-mutations.ts";
import type { Mutation } from "./mutations.ts";
import { OVER_MUTATIONS } from "./over-mutations.ts";
import { PROMISE_MUTATIONS } from "./promise-mutations.ts";
import { RESTART_MUTATIONS } from "./restart-mutations.ts";
import { RESTORE_MUTATIONS } from "./restore-mutations.ts";
import { SHORTCUT_MUTATIONS } from "./shortcut-mutations.ts";
import { START_MUTATIONS } from "./start-mutations.ts";
import { STEP_MUTATIONS } from "./step-mutations.ts";
import { STORE_MUTATIONS } from "./store-mutations.ts";
import { TIME_MUTATIONS } from "./time-mutations.ts";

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
  ...LIST_MUTATIONS,
];
