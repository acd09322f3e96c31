import { chanceFor } from "../engine/chance.ts";
import { planOf } from "./plan.ts";
import type { Plan, Step } from "./plan-data.ts";

const TAGS = ["tenant:a", "tenant:a/b", "Kunde Müller", "order#1"];

/** The plan of a seed, with tags on most of its tasks. It always checks that nothing is left. */
export function taggedPlanOf(seed: number): Plan {
  const plan = planOf(seed);
  const chance = chanceFor(seed, "tags");
  const steps = plan.steps.map((step): Step => {
    const { act } = step;
    if (act.kind !== "enqueue") return step;
    const tags = TAGS.filter(() => chance.happens(0.4));
    return { ...step, act: { ...act, options: { ...act.options, tags } } };
  });
  return { ...plan, steps, clean: true };
}
