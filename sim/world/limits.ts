/** Tasks with limits: in some worlds many tasks share a few limits, and users change them. */
import type { Limits } from "../../src/broker/limits.ts";
import type { FixedLimit } from "../../src/task/define/enqueue-options.ts";
import type { LimitKind } from "../../src/task/records/limit-record.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import type { Act, LimitAct } from "./acts.ts";
import { DECLARED } from "./handlers.ts";
import type { Step } from "./plan-data.ts";

const WORLDS = 0.35;
const FOCUSED_WORLDS = 0.6;
/** The share of the worlds with limits in which most tasks also have a budget. */
const BUDGET_WORLDS = 0.35;
const COST = 3;
const BY_NAME_WORLDS = 0.15;
const SINGLE_PERMIT_WORLDS = 0.25;
const TASKS = 0.75;
const CHANGES = 0.12;
/** The share of those worlds in which some tasks are idle work, which gives its permits back. */
const IDLE_WORLDS = 0.5;
const IDLE_TASKS = 0.4;
const KEYS = ["x", "y", "z/1"];

/** The numbers of a limit, by what it counts. */
type Numbers = Readonly<Record<LimitKind, number | string>>;

/** The limits that tasks share. */
export interface SharedLimits {
  readonly numbers: Numbers;
  readonly kinds: readonly LimitKind[];
  readonly keys: readonly string[];
}

/** In some of the worlds, gives tasks limits and adds actions of users on these. */
export function withLimits(
  seed: number,
  steps: readonly Step[],
  isFocused: boolean,
): readonly Step[] {
  const chance = chanceFor(seed, "limits");
  if (!chance.happens(isFocused ? FOCUSED_WORLDS : WORLDS)) return steps;
  const shared = planLimits(chance);
  const limited = steps.flatMap((step) =>
    withLimit(chance, step.act, shared).map((act) => ({ ...step, act })),
  );
  if (chance.happens(BUDGET_WORLDS)) {
    const starts = chance.pick(["12/2s", "60/5s", "200/10s"]);
    return limited.map((step) => ({ ...step, act: meteredAct(chance, step.act, starts) }));
  }
  const idle = chanceFor(seed, "idle");
  if (!idle.happens(IDLE_WORLDS)) return limited;
  return limited.map((step) => ({ ...step, act: idleAct(idle, step.act) }));
}

/** In some of the worlds, sends the plain tasks by name to a definition with limits. */
export function withByName(seed: number, steps: readonly Step[]): readonly Step[] {
  if (!chanceFor(seed, "by name").happens(BY_NAME_WORLDS)) return steps;
  return steps.map((step) => {
    const { act } = step;
    if (act.kind !== "enqueue" || act.name !== "plain" || act.options.limit) return step;
    return { ...step, act: { ...act, name: DECLARED } };
  });
}

/**
 * In some of the worlds, most tasks of a queue succeed one at a time, so that their permit passes
 * from one to the next. Users change that limit too.
 */
export function withSinglePermit(seed: number, steps: readonly Step[]): readonly Step[] {
  const chance = chanceFor(seed, "backlogs");
  if (!chance.happens(SINGLE_PERMIT_WORLDS)) return steps;
  return steps.flatMap((step): Step[] => {
    const { act } = step;
    if (act.kind !== "enqueue" || act.options.limit || !chance.happens(0.85)) return [step];
    const key = act.options.queue ?? "";
    const options = { ...act.options, limit: { across: "single", key, running: 1 } };
    const input = { n: act.input.n, moves: ["work"] as const };
    const acts: Act[] = [{ ...act, name: "patient", input, options }];
    if (chance.happens(0.04))
      acts.push({ ...planLimitAct(chance, "running", [key]), limit: "single" });
    return acts.map((each) => ({ ...step, act: each }));
  });
}

/** Puts a budget in place of all limits but one. Most handlers then correct their estimate. */
function meteredAct(chance: Chance, act: Act, starts: string): Act {
  if (act.kind !== "enqueue") return act;
  const others = [act.options.limit || []].flat().slice(0, chance.pick([0, 0, 1]));
  const limit = [...others, { across: "budget", starts, cost: COST } as FixedLimit];
  const real = chance.happens(0.7) && { realCost: chance.below(COST + 2) };
  return { ...act, input: { ...act.input, ...real }, options: { ...act.options, limit } };
}

function idleAct(chance: Chance, act: Act): Act {
  if (act.kind !== "enqueue" || !act.options.limit || !chance.happens(IDLE_TASKS)) return act;
  return { ...act, options: { ...act.options, when: "idle", preempt: true } };
}

/** Chooses the limits that tasks share. */
export function planLimits(chance: Chance): SharedLimits {
  const numbers = planNumbers(chance);
  const kinds = (Object.keys(numbers) as LimitKind[]).filter(() => chance.happens(0.6));
  if (kinds.length === 0) kinds.push("running");
  return { numbers, kinds, keys: KEYS.slice(0, 1 + chance.below(KEYS.length)) };
}

/** An act whose task may get limits, sometimes followed by a user's action on one of them. */
export function withLimit(chance: Chance, act: Act, shared: SharedLimits): readonly Act[] {
  const limited = limitedAct(chance, act, shared);
  if (!chance.happens(CHANGES)) return [limited];
  return [limited, planLimitAct(chance, chance.pick(shared.kinds), shared.keys)];
}

function planNumbers(chance: Chance): Numbers {
  return {
    // Workers reserve permits of the largest one.
    running: chance.pick([1, 2, 24]),
    unfinished: 1 + chance.below(3),
    starts: planRate(chance),
    ready: 1 + chance.below(3),
  };
}

function planRate(chance: Chance): string {
  return `${1 + chance.below(4)}/${chance.pick(["500ms", "1s", "3s"])}`;
}

function limitedAct(chance: Chance, act: Act, shared: SharedLimits): Act {
  const { numbers, kinds, keys } = shared;
  if (act.kind !== "enqueue" || !chance.happens(TASKS)) return act;
  const chosen = kinds.filter(() => chance.happens(0.6)).slice(0, 3);
  const limits = (chosen.length > 0 ? chosen : kinds.slice(0, 1)).map((kind): FixedLimit => {
    const key = chance.happens(0.8) ? { key: chance.pick(keys) } : {};
    return { ...key, across: kind, [kind]: numbers[kind] };
  });
  return { ...act, options: { ...act.options, limit: shuffled(chance, limits) } };
}

/** No promise that the judge knows depends on the order of a task's limits. */
function shuffled(chance: Chance, limits: readonly FixedLimit[]): FixedLimit[] {
  const drawn = limits.map((limit) => ({ limit, lot: chance.next() }));
  return drawn.sort((one, other) => one.lot - other.lot).map(({ limit }) => limit);
}

function planLimitAct(chance: Chance, kind: LimitKind, keys: readonly string[]): LimitAct {
  const key = chance.happens(0.5) ? { key: chance.pick(keys) } : {};
  const number = kind === "starts" ? planRate(chance) : 1 + chance.below(5);
  return chance.pick<() => LimitAct>([
    () => ({ kind: "set limit", limit: kind, options: { ...key, [kind]: number } }),
    () => ({ kind: "set limit", limit: kind, options: { ...key, [kind]: number } }),
    () => ({ kind: "set limit", limit: kind, options: { ...key, [kind]: number } }),
    () => ({
      kind: "pause limit",
      limit: kind,
      options: { ...key, for: 500 + chance.below(5_000) },
    }),
    () => ({ kind: "pause limit", limit: kind, options: key }),
    () => ({ kind: "resume limit", limit: kind, options: key }),
    () => ({ kind: "resume limit", limit: kind, options: key }),
    () => ({ kind: "forget limit", limit: kind }),
  ])();
}

/** Ends the pauses of all limits. */
export async function resumeLimits(limits: Limits): Promise<void> {
  for (const { limit, paused } of (await limits.list()).items) {
    for (const { key } of paused) await limits.resume(limit, key === undefined ? {} : { key });
  }
}
