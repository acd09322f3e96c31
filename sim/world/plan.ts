/** Makes the random plan of a seed. */

import type { WorkerOptions } from "../../src/worker/worker-options.ts";
import { focusedActs } from "../aim/focus.ts";
import { planTactics } from "../aim/tactics.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { FAULTS, type FaultRates, NO_FAULTS } from "../network/faults.ts";
import { restoresOf } from "../restores/plan.ts";
import { hasSagas, withSagas } from "../sagas/plan-sagas.ts";
import { planAct, planSchedule, type Uses } from "./acts.ts";
import { withBacklog } from "./backlog.ts";
import { withDates } from "./dates.ts";
import { fewMeans } from "./flows.ts";
import { withHabits, withShortPauses } from "./habits.ts";
import { withByName, withLimits, withSinglePermit } from "./limits.ts";
import type { AccidentKind, Cast, Incident, Plan, Role, Step } from "./plan-data.ts";

/**
 * The accidents of random plans. Those that take longer than their worlds last have plans of their
 * own.
 */
const ACCIDENTS: readonly AccidentKind[] = [
  "kill",
  "pause",
  "restart",
  "mute",
  "deafen",
  "cut off",
  "outage",
  "skew",
  "compact",
  "end a lease",
  "delete a worker",
  "fill",
];

/** The queues of every world. */
export const QUEUES: readonly string[] = ["a", "b"];

/** The share of the worlds without faults. Each has a backlog, and so do some of the others. */
const CALM_WORLDS = 1 / 5;
/** The share of the others whose faults are aimed. In the rest, they happen at random times. */
const AIMED_WORLDS = 0.85;
/** The share of the aimed worlds with few features. The others have sagas, a backlog or both. */
const FOCUSED_WORLDS = 0.6;
/** Faults that no single moment causes. An aimed world may have one of them, at a high rate. */
const LASTING_FAULTS = ["watchLag", "watchLag", "watchSilent", "stale", "leaseLate"] as const;
/**
 * The share of the focused worlds that have a schedule from the start, in place of some other acts.
 */
const SCHEDULED_WORLDS = 0.35;
const ACTS_PER_SCHEDULE = 10;
const BACKLOGS_WITH_FAULTS = 0.4;
const LEASES = ["2s", "3s", "5s", "30s"] as const;
/** By then the processes have started. */
const READY_MS = 300;
const AT_MOST_ONCE = 0.1;
const PAUSE_MS_MAX = 16_000;
const SKEW_MS_MAX = 20_000;

/** Creates the plan of a seed. */
export function planOf(seed: number): Plan {
  const chance = chanceFor(seed, "plan");
  const busyMs = chance.between(10_000, 25_000);
  const queues = chance.happens(0.5) ? QUEUES : QUEUES.slice(0, 1);
  const calm = chance.happens(CALM_WORLDS);
  const isAimed = !calm && chance.happens(AIMED_WORLDS);
  const isRandom = !calm && !isAimed;
  const isFocused = isAimed && chance.happens(FOCUSED_WORLDS);
  // The tasks of a dead worker should return while faults still strike.
  const leases = isFocused ? LEASES.slice(0, -1) : LEASES;
  const cast = planCast(chance, { queues, leases }, chanceFor(seed, "awake"));
  const planned = planSteps(chance, { cast, queues, busyMs, isFocused });
  const plain: Plan = {
    seed,
    cast,
    rates: isRandom ? planRates(chance) : NO_FAULTS,
    steps: withByName(seed, withLimits(seed, planned, isFocused)),
    incidents: isRandom ? planIncidents(chance, cast, busyMs) : [],
    busyMs,
    clean: chance.happens(0.3),
  };
  const plan = isFocused ? plain : withSagas(plain);
  const lined = hasSagas(plan) ? plan.steps : withSinglePermit(seed, plan.steps);
  const steps = isFocused ? withShortPauses(seed, withHabits(seed, lined)) : lined;
  const onceShare = isFocused ? chance.pick([0, AT_MOST_ONCE, 0.6]) : AT_MOST_ONCE;
  const mixed = { ...plan, steps: withAtMostOnce(chanceFor(seed, "once"), steps, onceShare) };
  const backlogs = isAimed && !hasSagas(plan) ? 1 : BACKLOGS_WITH_FAULTS;
  const hasBacklog = calm || (!isFocused && chance.happens(backlogs));
  const whole = withDates(hasBacklog ? withBacklog(mixed, { hasFaults: !calm }) : mixed);
  return isAimed ? withAim(whole) : whole;
}

function withAim(plan: Plan): Plan {
  const chance = chanceFor(plan.seed, "tactics");
  const lasting = chance.happens(0.35) && {
    [chance.pick(LASTING_FAULTS)]: chance.between(0.03, 0.3),
  };
  return { ...plan, rates: { ...NO_FAULTS, ...lasting }, tactics: planTactics(chance) };
}

/** The plan with the restores of its seed. More tasks get `atMostOnce`, to outlive those. */
export function withRestores(plan: Plan): Plan {
  const bounds = { from: 500, until: plan.busyMs * 0.8, mayRepeat: true };
  const steps = withAtMostOnce(chanceFor(plan.seed, "at most once"), plan.steps, AT_MOST_ONCE);
  return { ...plan, steps, restores: restoresOf(plan.seed, bounds) };
}

function withAtMostOnce(chance: Chance, steps: readonly Step[], share: number): Step[] {
  return steps.map(({ act, ...step }) => {
    if (act.kind !== "enqueue" || !chance.happens(share)) return { ...step, act };
    return { ...step, act: { ...act, options: { ...act.options, atMostOnce: true } } };
  });
}

interface CastBounds {
  readonly queues: readonly string[];
  readonly leases: readonly (typeof LEASES)[number][];
}

/** `timing` decides how long handlers stay awake, from not at all to the end. */
function planCast(chance: Chance, { queues, leases }: CastBounds, timing: Chance): Cast[] {
  const workers = chance.pick([1, 2, 2, 2, 3, 3, 4]);
  const beats = chance.below(3);
  const producers = 1 + chance.below(2);
  const beatInWorkers = beats === 0 || chance.happens(0.5);
  return [
    ...numbered("producer", producers, (): Role => ({ kind: "producer" })),
    ...numbered("worker", workers, (): Role => {
      const options: WorkerOptions = {
        concurrency: 1 + chance.below(6),
        queues,
        leaseTtl: chance.pick(leases),
        drain: chance.pick(["500ms", "3s"]),
        awake: timing.pick([0, 0, "200ms", "2s", "5s", "1h"]),
      };
      return { kind: "worker", options, beat: beatInWorkers };
    }),
    ...numbered("beat", beats, (): Role => ({ kind: "beat" })),
  ];
}

function numbered(what: string, count: number, role: () => Role): Cast[] {
  return Array.from({ length: count }, (_, index) => ({ name: `${what}${index}`, role: role() }));
}

function planRates(chance: Chance): FaultRates {
  const rates = FAULTS.map((fault) => [
    fault,
    chance.happens(0.45) ? chance.between(0.005, chance.happens(0.2) ? 0.3 : 0.08) : 0,
  ]);
  return Object.fromEntries(rates) as unknown as FaultRates;
}

interface StepBounds extends Pick<Plan, "cast" | "busyMs"> {
  readonly queues: readonly string[];
  readonly isFocused: boolean;
}

function planSteps(chance: Chance, { cast, queues, busyMs, isFocused }: StepBounds): Step[] {
  const isScheduled = isFocused && chance.happens(SCHEDULED_WORLDS);
  const usual = isFocused ? 40 + chance.below(50) : 50 + chance.below(70);
  const count = usual - (isScheduled ? ACTS_PER_SCHEDULE : 0);
  const uses: Uses = { queues, crowd: 0, undos: true, orders: 0, ids: [], schedules: [] };
  const opening = isScheduled ? [planSchedule(chance, uses)] : [];
  const nextAct = isFocused
    ? focusedActs(chance, { ...uses, ...fewMeans(chance) })
    : () => planAct(chance, uses);
  const bursty = chance.happens(0.5);
  const times = Array.from({ length: count }, () => {
    // The faults of a focused world go on while its tasks are worked off and rescued.
    const at = chance.between(0, busyMs * (isFocused ? 0.6 : 0.9));
    return bursty ? Math.floor(at / 4_000) * 4_000 : at;
  });
  const first = opening.map((act) => ({ at: READY_MS, actor: chance.pick(cast).name, act }));
  const others = times
    .sort((one, other) => one - other)
    .map((at) => ({ at, actor: chance.pick(cast).name, act: nextAct() }));
  return [...first, ...others].sort((one, other) => one.at - other.at);
}

function planIncidents(chance: Chance, cast: readonly Cast[], busyMs: number): Incident[] {
  const kinds = ACCIDENTS.filter(() => chance.happens(0.4));
  const count = kinds.length === 0 ? 0 : chance.below(14);
  const incidents = Array.from({ length: count }, () => {
    const kind = chance.pick(kinds);
    const ms =
      kind === "skew"
        ? chance.between(-SKEW_MS_MAX, SKEW_MS_MAX)
        : chance.between(100, chance.happens(0.3) ? PAUSE_MS_MAX : PAUSE_MS_MAX / 4);
    return { at: chance.between(500, busyMs), kind, actor: chance.pick(cast).name, ms };
  });
  return incidents.sort((one, other) => one.at - other.at);
}
