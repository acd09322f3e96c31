import type { ClusterPlan } from "../cluster/plan.ts";
import { runClusterPlan } from "../cluster/run-cluster.ts";
import { type FleetPlan, runFleetPlan } from "../fleet/run-fleet.ts";
import type { Plan } from "../world/plan-data.ts";
import { type Report, runPlan } from "../world/run.ts";

/** The report of any kind of plan. */
export interface AnyReport extends Omit<Report, "plan"> {
  readonly plan: Plan | ClusterPlan | FleetPlan;
}

/** Runs a plan in its kind of world. */
export async function runAnyPlan(plan: AnyReport["plan"]): Promise<AnyReport> {
  if ("scene" in plan) return { ...(await runFleetPlan(plan)), plan };
  return "arrivals" in plan ? { ...(await runClusterPlan(plan)), plan } : runPlan(plan);
}
