/** Gives the sleeps and waits of some worlds dates, and sends signals around those dates. */
import { type Chance, chanceFor } from "../engine/chance.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import type { FlowInput, Part, Stage } from "./flows.ts";
import type { Plan, Step } from "./plan-data.ts";

const DATED_WORLDS = 0.4;
const DATED_PARTS = 0.7;
/** The share of the dates that are before their workflow's enqueue. */
const PAST_DATES = 0.1;
/** How far a signal may be from its date, on either side. */
const SIGNAL_MS_MAX = 1_000;

/** The dates are soon after the enqueue, so a workflow often gets to one when it has passed. */
export function withDates(plan: Plan): Plan {
  const chance = chanceFor(plan.seed, "dates");
  if (!chance.happens(DATED_WORLDS)) return plan;
  const steps = plan.steps.flatMap((step) => datedStep(chance, step));
  return { ...plan, steps: steps.sort((one, other) => one.at - other.at) };
}

function datedStep(chance: Chance, step: Step): Step[] {
  const { act, actor, at } = step;
  if (act.kind !== "enqueue" || act.name !== "flow") return [step];
  const stages = datedStages(chance, (act.input as FlowInput).stages, at);
  const input: FlowInput = { ...act.input, stages };
  const { id } = act.options;
  const dates = stages.flatMap(({ parts }) => parts).flatMap((part) => dateOf(part) ?? []);
  const signals = dates.flatMap((date): Step[] => {
    const sentAt = date - EPOCH_MS + chance.between(-SIGNAL_MS_MAX / 2, SIGNAL_MS_MAX);
    if (id === undefined || sentAt < at) return [];
    return [{ at: sentAt, actor, act: { kind: "signal", id, value: chance.below(1_000_000) } }];
  });
  return [{ ...step, act: { ...act, input } }, ...signals];
}

const dateOf = (part: Part) => ("date" in part ? part.date : undefined);

function datedStages(chance: Chance, stages: readonly Stage[], enqueuedAt: number): Stage[] {
  const dated = (part: Part): Part => {
    if (part.kind === "flow") {
      return { ...part, stages: datedStages(chance, part.stages, enqueuedAt) };
    }
    if (!("ms" in part) || !chance.happens(DATED_PARTS)) return part;
    const ms = chance.happens(PAST_DATES) ? -part.ms : part.ms / 2;
    return { ...part, date: Math.floor(EPOCH_MS + enqueuedAt + ms) };
  };
  return stages.map((stage) => ({ ...stage, parts: stage.parts.map(dated) }));
}
