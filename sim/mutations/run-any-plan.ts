import type { ClusterPlan } from "../cluster/plan.ts";
import { runClusterPlan } from "../cluster/run-cluster.ts";
import type { Plan } from "../world/plan.ts";
import { type Report, runPlan } from "../world/run.ts";

/** The report of either kind of plan. */
export interface AnyReport extends Omit<Report, "plan"> {
  readonly plan: Plan | ClusterPlan;
}

/** Runs a plan in its kind of world. */
export async function runAnyPlan(plan: Plan | ClusterPlan): Promise<AnyReport> {
  return "arrivals" in plan ? { ...(await runClusterPlan(plan)), plan } : runPlan(plan);
}
