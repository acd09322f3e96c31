/** Lets a usual world begin in layout 3, and upgrades its store while tasks change. */
import { FILL_DELAY_MS } from "../../src/task/processes/index-fill.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { endOf, type Restore } from "../restores/plan.ts";
import type { Plan, Upgrade } from "../world/plan-data.ts";

/** Spreads a plan over a longer time, so that it outlasts the wait of an upgrade. */
export function stretched(plan: Plan): Plan {
  const factor = 1 + FILL_DELAY_MS / plan.busyMs;
  const later = <T extends { readonly at: number }>(it: T) => ({ ...it, at: it.at * factor });
  const { steps, incidents, busyMs } = plan;
  return {
    ...plan,
    steps: steps.map(later),
    incidents: incidents.map(later),
    busyMs: busyMs * factor,
  };
}

/** The plan with the upgrade of its seed. Add its restores first. */
export function withUpgrade(plan: Plan): Plan {
  const chance = chanceFor(plan.seed, "upgrade");
  // Either the new layout or the filling of the index meets an act.
  const { at: actAt = 0 } = chance.pick(plan.steps) ?? {};
  const nearAct = actAt - (actAt > FILL_DELAY_MS ? FILL_DELAY_MS : 0) + chance.between(-20, 20);
  const [restore] = plan.restores ?? [];
  const at = Math.max(0, restore ? nearRestore(chance, restore) : nearAct);
  const interruption = chance.pick<Pick<Upgrade, "killedAfter">>([
    {},
    {},
    { killedAfter: { ms: chance.between(0, FILL_DELAY_MS) } },
    { killedAfter: { writes: 1 + chance.below(3) } },
  ]);
  return { ...plan, layout: 3, upgrade: { at, ...interruption } };
}

function nearRestore(chance: Chance, restore: Restore): number {
  const lost = restore.at + chance.between(0, restore.lostMs);
  const losesLayout = lost;
  const losesEntries = lost - FILL_DELAY_MS;
  const waitsMeanwhile = restore.at - chance.between(0, FILL_DELAY_MS);
  const hasEnded = restore.at - FILL_DELAY_MS - chance.between(100, 3_000);
  const follows = endOf(restore) + chance.between(0, 2_000);
  return chance.pick([losesLayout, losesEntries, waitsMeanwhile, hasEnded, follows]);
}
