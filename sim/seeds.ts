/** Runs some seeds and sums their results. */

import { runCluster } from "./cluster/run-cluster.ts";
import { runDeploys } from "./deploys/run-deploys.ts";
import { chanceFor } from "./engine/chance.ts";
import { runEvents } from "./events/run-events.ts";
import { runFleet } from "./fleet/run-fleet.ts";
import { runHooks } from "./hooks/run-hooks.ts";
import { runOperator } from "./operator/run-operator.ts";
import { findingText } from "./oracle/finding.ts";
import { runReplace } from "./replace/run-replace.ts";
import { runRequests } from "./requests/run-requests.ts";
import type { WorldOptions } from "./restores/plan.ts";
import { stretched, withUpgrade } from "./upgrade/plan.ts";
import { withLargeValues } from "./world/large.ts";
import { planOf, withRestores } from "./world/plan.ts";
import type { Plan } from "./world/plan-data.ts";
import { type Report, runPlan } from "./world/run.ts";
import { taggedPlanOf } from "./world/tags.ts";

type Counts = Omit<Report, "plan">;

/** The flags that choose another kind of world, or change the usual one. */
export const MODES = [
  "cluster",
  "replace",
  "deploys",
  "operator",
  "fleet",
  "hooks",
  "requests",
  "events",
  "codec",
  "tags",
  "large",
  "repeats",
  "space",
  "restores",
  "upgrade",
] as const;

type Modes = Omit<SeedsTask, "first" | "count">;

/** The worlds that a seed may have besides the usual one, each with its share of the seeds. */
const MIX: readonly (readonly [share: number, modes: Modes])[] = [
  [0.08, { restores: true }],
  [0.1, { replace: true, aimed: true }],
  [0.05, { hooks: true, aimed: true }],
  [0.03, { operator: true, aimed: true }],
  [0.02, { deploys: true, aimed: true }],
  [0.02, { cluster: true }],
];

/** The share of the seeds that have events and digests instead, if they may vary. */
const EVENTS = 0.08;

/** The share of the usual worlds that repeat names, if they may. */
const REPEATS = 0.4;

/** The shares of the usual worlds that upgrade their store, if they may. */
const UPGRADES = { withRestores: 0.5, others: 0.15 };

/** The share of the usual worlds in which a deploy adds limits, if they may vary. */
const ADDED_LIMITS = 0.25;

/** The modes in which a seed runs. */
export function modesOf(seed: number, given: Modes): Modes {
  if (!given.mixed) return given;
  const events = chanceFor(seed, "events");
  if (given.mayVary && events.happens(EVENTS)) return { events: true, aimed: events.happens(0.5) };
  const modes = mixedModesOf(seed, given);
  if (!given.mayVary || otherWorld(modes)) return modes;
  const share = modes.restores ? UPGRADES.withRestores : UPGRADES.others;
  return {
    ...modes,
    ...(chanceFor(seed, "upgrades").happens(share) && { upgrade: true }),
    ...(chanceFor(seed, "added limits").happens(ADDED_LIMITS) && { addsLimits: true }),
  };
}

function mixedModesOf(seed: number, given: Modes): Modes {
  let left = chanceFor(seed, "mix").next();
  for (const [share, modes] of MIX) {
    left -= share;
    if (left < 0) return modes;
  }
  return given.mayVary && chanceFor(seed, "repeats").happens(REPEATS) ? { repeats: true } : {};
}

/** The seeds to run: `count` of them, starting with `first`. */
export interface SeedsTask extends WorldOptions {
  readonly first: number;
  readonly count: number;
  /** Let each seed choose its kind of world. */
  readonly mixed?: boolean;
  /** Let some have events, repeats, an upgrade or added limits. Not for known bugs. */
  readonly mayVary?: boolean;
  /** Run each seed twice and compare the events. */
  readonly twice?: boolean;
  /** Run fleets of agents instead of the usual plans. */
  readonly fleet?: boolean;
  /** Run worlds with requests from transactions instead. */
  readonly requests?: boolean;
  /** Run worlds with events, digests and pauses of types instead. */
  readonly events?: boolean;
  /** Run worlds with `onFailed` hooks instead. */
  readonly hooks?: boolean;
  /** Run worlds with `unique.replace` instead. */
  readonly replace?: boolean;
  /** Run workflows whose code changes instead. */
  readonly deploys?: boolean;
  /** Run an operator who ends tasks without their undos instead. */
  readonly operator?: boolean;
  /** Run clusters of many workers instead. */
  readonly cluster?: boolean;
  /** Give all processes of the usual plans a codec. */
  readonly codec?: boolean;
  /** Give their tasks tags. */
  readonly tags?: boolean;
  /** Give some of their tasks inputs that etcd would refuse. */
  readonly large?: boolean;
  /** Let their workflows repeat the names of steps, except with restores. */
  readonly repeats?: boolean;
  /** Give their store a small quota, and fill it for a while. */
  readonly space?: boolean;
  /** Begin in layout 3, and upgrade the store. */
  readonly upgrade?: boolean;
  /** Give the processes that start again definitions with further limits. */
  readonly addsLimits?: boolean;
}

/** Runs a seed in the kind of world that the modes ask for; `undefined` for the usual plans. */
export function otherWorld(
  modes: Modes,
): ((seed: number, options: WorldOptions) => Promise<Counts>) | undefined {
  if (modes.cluster) return runCluster;
  if (modes.replace) return runReplace;
  if (modes.deploys) return runDeploys;
  if (modes.operator) return runOperator;
  if (modes.events) return runEvents;
  if (modes.fleet) return runFleet;
  if (modes.hooks) return runHooks;
  return modes.requests ? runRequests : undefined;
}

/** The usual plan of a seed, in these modes. */
export function planFor(seed: number, modes: Modes): Plan {
  const { codec, addsLimits } = modes;
  const planned = { ...(modes.tags ? taggedPlanOf : planOf)(seed), codec, addsLimits };
  const usual = modes.upgrade ? stretched(planned) : planned;
  const repeats = modes.repeats && { repeats: true };
  const plan = modes.restores ? withRestores(usual) : { ...usual, ...repeats };
  const upgraded = modes.upgrade ? withUpgrade(plan) : plan;
  const sized = modes.large ? withLargeValues(upgraded) : upgraded;
  return modes.space ? withSmallQuota(sized) : sized;
}

function withSmallQuota(plan: Plan): Plan {
  const chance = chanceFor(plan.seed, "space");
  const [at, ms] = [chance.between(0, 3_000), chance.pick([9_000, 18_000])];
  const fill = { kind: "fill", actor: plan.cast[0]?.name ?? "", at, ms } as const;
  return { ...plan, space: true, incidents: [...plan.incidents, fill] };
}

/** The summed results. */
export interface SeedsAnswer {
  runs: number;
  events: number;
  revisions: number;
  tasks: number;
  takes: number;
  ends: number;
  virtualMs: number;
  readonly faults: Record<string, number>;
  readonly played: Record<string, number>;
  readonly verdicts: Record<string, number>;
  readonly failures: Failure[];
}

/** A seed that broke an invariant. */
export interface Failure {
  readonly seed: number;
  readonly text: string;
}

/** Runs all seeds of a task. */
export async function runSeeds(task: SeedsTask): Promise<SeedsAnswer> {
  const answer = nothing();
  for (let seed = task.first; seed < task.first + task.count; seed += 1) {
    const modes = modesOf(seed, task);
    const other = otherWorld(modes);
    const run = () => (other ? other(seed, modes) : runPlan(planFor(seed, modes)));
    const report = await run();
    add(answer, report);
    const failure =
      failureOf(seed, report) ?? (task.twice ? await differs(seed, report, run) : undefined);
    if (failure) answer.failures.push(failure);
  }
  return answer;
}

/** Sums without any run. */
export function nothing(): SeedsAnswer {
  const sums = { runs: 0, events: 0, revisions: 0, tasks: 0, takes: 0, ends: 0, virtualMs: 0 };
  return { ...sums, faults: {}, played: {}, verdicts: {}, failures: [] };
}

const SUMS = ["events", "revisions", "tasks", "takes", "ends", "virtualMs"] as const;

function add(answer: SeedsAnswer, report: Counts): void {
  answer.runs += 1;
  for (const sum of SUMS) answer[sum] += report[sum];
  addCounts(answer.verdicts, report.verdicts);
  addCounts(answer.faults, report.faults);
  addCounts(answer.played, report.played ?? []);
}

/** Adds counts to their sums. */
export function addCounts(sums: Record<string, number>, counts: Iterable<[string, number]>): void {
  for (const [what, count] of counts) sums[what] = (sums[what] ?? 0) + count;
}

function failureOf(seed: number, { findings }: Counts): Failure | undefined {
  const [first] = findings;
  return first && { seed, text: findingText(first) };
}

/** The same seed must produce exactly the same events. */
async function differs(
  seed: number,
  { digest }: Counts,
  run: () => Promise<Counts>,
): Promise<Failure | undefined> {
  const again = await run();
  if (again.digest === digest) return undefined;
  return { seed, text: "two runs of this seed did not do the same" };
}
