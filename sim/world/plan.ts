/**
 * The content of a seed as data: the processes, their acts, and the faults, each with its time.
 * Every part can be removed, which is how a failure is reduced.
 */
import type { WorkerOptions } from "../../src/worker/worker-options.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { type Aim, FAULTS, type FaultRates, NO_FAULTS } from "../network/faults.ts";
import { type Restore, restoresOf } from "../restores/plan.ts";
import { hasSagas, withSagas } from "../sagas/plan-sagas.ts";
import type { Role } from "./actor.ts";
import { type Act, planAct, type Uses } from "./acts.ts";
import { withBacklog } from "./backlog.ts";
import { withByName, withLimits, withSinglePermit } from "./limits.ts";

/** One process. */
export interface Cast {
  readonly name: string;
  readonly role: Role;
  /** Start time. Default: the beginning. */
  readonly from?: number;
}

/** An act of a process. */
export interface Step {
  readonly at: number;
  readonly actor: string;
  readonly act: Act;
}

/** A fault at a given time, or from then on with the first request that matches. */
export type Incident = { readonly at: number } & (Accident | Aim);

/** A fault of one process, of all, or of the store. */
export interface Accident {
  readonly kind: AccidentKind;
  /** The process concerned, if it is a single one. */
  readonly actor: string;
  /** Its duration, or the error of a clock. */
  readonly ms: number;
}

/** Each kind of {@link Accident}. */
export type AccidentKind =
  | "kill"
  | "pause"
  | "restart"
  | "mute"
  | "deafen"
  | "cut off"
  | "outage"
  | "skew"
  | "compact"
  | "end a lease"
  | "delete a worker"
  | "fill"
  | "forbid to compact";

/** Everything that a run needs besides the sources. */
export interface Plan {
  readonly seed: number;
  readonly cast: readonly Cast[];
  readonly rates: FaultRates;
  readonly steps: readonly Step[];
  readonly incidents: readonly Incident[];
  /** Faults happen until this time. */
  readonly busyMs: number;
  /** Whether to continue until retention is over, to check that nothing is left. */
  readonly clean: boolean;
  /** Whether all processes have a codec. */
  readonly codec?: boolean | undefined;
  /** Whether the store and the apps allow larger values than etcd. */
  readonly large?: boolean;
  /** Most entries in a page of all lines of a queue. Beyond it, a starting worker makes stubs. */
  readonly linesPage?: number;
  /** The layout that an earlier release has given the store. Default: the store is empty. */
  readonly layout?: number;
  /** When the store returns to an earlier state. */
  readonly restores?: readonly Restore[];
}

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
const CALM_WORLDS = 1 / 3;
const BACKLOGS_WITH_FAULTS = 0.4;
const AT_MOST_ONCE = 0.1;
const PAUSE_MS_MAX = 16_000;
const SKEW_MS_MAX = 20_000;

/** Creates the plan of a seed. */
export function planOf(seed: number): Plan {
  const chance = chanceFor(seed, "plan");
  const busyMs = chance.between(10_000, 25_000);
  const queues = chance.happens(0.5) ? QUEUES : QUEUES.slice(0, 1);
  const cast = planCast(chance, queues, chanceFor(seed, "awake"));
  const calm = chance.happens(CALM_WORLDS);
  const plan = withSagas({
    seed,
    cast,
    rates: calm ? NO_FAULTS : planRates(chance),
    steps: withByName(seed, withLimits(seed, planSteps(chance, { cast, queues, busyMs }))),
    incidents: calm ? [] : planIncidents(chance, cast, busyMs),
    busyMs,
    clean: chance.happens(0.3),
  });
  const steps = hasSagas(plan) ? plan.steps : withSinglePermit(seed, plan.steps);
  const mixed = { ...plan, steps: withAtMostOnce(chanceFor(seed, "once"), steps) };
  return calm || chance.happens(BACKLOGS_WITH_FAULTS)
    ? withBacklog(mixed, { hasFaults: !calm })
    : mixed;
}

/** The plan with the restores of its seed. More tasks get `atMostOnce`, to outlive those. */
export function withRestores(plan: Plan): Plan {
  const bounds = { from: 500, until: plan.busyMs * 0.8, mayRepeat: true };
  const steps = withAtMostOnce(chanceFor(plan.seed, "at most once"), plan.steps);
  return { ...plan, steps, restores: restoresOf(plan.seed, bounds) };
}

function withAtMostOnce(chance: Chance, steps: readonly Step[]): Step[] {
  return steps.map(({ act, ...step }) => {
    if (act.kind !== "enqueue" || !chance.happens(AT_MOST_ONCE)) return { ...step, act };
    return { ...step, act: { ...act, options: { ...act.options, atMostOnce: true } } };
  });
}

/** `patience` decides how long handlers stay awake, from not at all to the end. */
function planCast(chance: Chance, queues: readonly string[], patience: Chance): Cast[] {
  const workers = 1 + chance.below(4);
  const beats = chance.below(3);
  const producers = 1 + chance.below(2);
  const beatInWorkers = beats === 0 || chance.happens(0.5);
  return [
    ...numbered("producer", producers, (): Role => ({ kind: "producer" })),
    ...numbered("worker", workers, (): Role => {
      const options: WorkerOptions = {
        concurrency: 1 + chance.below(6),
        queues,
        leaseTtl: chance.pick(["2s", "3s", "5s", "30s"]),
        drain: chance.pick(["500ms", "3s"]),
        awake: patience.pick([0, 0, "200ms", "2s", "5s", "1h"]),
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

function planSteps(
  chance: Chance,
  { cast, queues, busyMs }: Pick<Plan, "cast" | "busyMs"> & { readonly queues: readonly string[] },
): Step[] {
  const count = 50 + chance.below(70);
  const uses: Uses = { queues, crowd: 0, orders: 0, ids: [], schedules: [] };
  const bursty = chance.happens(0.5);
  const times = Array.from({ length: count }, () => {
    const at = chance.between(0, busyMs * 0.9);
    return bursty ? Math.floor(at / 4_000) * 4_000 : at;
  });
  return times
    .sort((one, other) => one - other)
    .map((at) => ({ at, actor: chance.pick(cast).name, act: planAct(chance, uses) }));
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
