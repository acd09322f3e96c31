import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { Contender } from "./contender.ts";
import { Crew } from "./crew.ts";
import type { Figures, Outcome } from "./figures.ts";
import { type Scenario, Unfit, type Variant } from "./scenarios/scenario.ts";
import type { Sizes } from "./sizes.ts";
import { type Rates, Stage } from "./stage.ts";
import { warmUp, warmUpMs } from "./warm-up.ts";

/**
 * The rounds: A B C A B C …, each contender with all its scenarios, so that whatever changes on the
 * machine meanwhile falls on all of them. Servers are new for each variant, so that nobody carries
 * what an earlier one has left; programs are warm, see `crew.ts`.
 *
 * What fails is noted and does not end the run.
 */
export interface Plan {
  readonly contenders: readonly Contender[];
  readonly scenarios: readonly Scenario[];
  readonly sizes: Sizes;
  readonly signal: AbortSignal;
  readonly say: (line: string) => void;
  /** Nothing new is begun after this. */
  readonly until: number;
}

const SYNC_MS_MAX = 60_000;

/** What starting programs and stopping them may take beside what is measured, and what it takes. */
const OVERHEAD_MS_MAX = 120_000;
const OVERHEAD_MS = 1_300;

/** Runs everything; what was measured before an abort is returned. */
export async function runRounds(given: Omit<Plan, "until">): Promise<readonly Outcome[]> {
  const outcomes: Outcome[] = [];
  const startedAt = performance.now();
  const plan = { ...given, until: startedAt + given.sizes.minutesMax * 60_000 };
  for (let round = 1; round <= plan.sizes.rounds; round += 1) {
    for (const contender of plan.contenders) {
      if (plan.signal.aborted) return outcomes;
      const seconds = Math.round((performance.now() - startedAt) / 1_000);
      plan.say(`${seconds} s, round ${round} of ${plan.sizes.rounds}: ${contender.title}`);
      outcomes.push(...(await runContender(plan, contender, round)));
    }
  }
  return outcomes;
}

async function runContender(
  plan: Plan,
  contender: Contender,
  round: number,
): Promise<readonly Outcome[]> {
  const { scenarios, sizes, say } = plan;
  const outcomes: Outcome[] = [];
  const missing = await contender.missing();
  if (missing !== undefined) say(`  not measured: ${missing}`);
  const rates: Rates = {};
  await using crew = new Crew(contender.program);
  for (const scenario of scenarios) {
    for (const variant of scenario.variants(sizes)) {
      if (round > roundsOf(variant, sizes)) continue;
      const common = { round, contender: contender.name, scenario: variant.key };
      const cannot = contender.cannot[scenario.name] ?? contender.cannot[variant.key];
      const why = missing ?? cannot ?? endOf(plan);
      if (why !== undefined) {
        const kind = missing === undefined ? "cannot" : "missing";
        outcomes.push({ ...common, absent: { kind, why } });
        continue;
      }
      const startedAt = performance.now();
      const outcome = await runVariant(plan, { contender, crew, rates }, variant);
      const seconds = ((performance.now() - startedAt) / 1_000).toFixed(1);
      const [failure] = outcome.absent?.why.split("\n") ?? [];
      const shown = failure ?? summary(outcome.figures ?? {});
      say(`  ${variant.key.padEnd(22)} ${seconds.padStart(4)} s  ${shown}`);
      outcomes.push({ ...common, ...outcome });
    }
  }
  return outcomes;
}

/** How often a variant is measured. */
export function roundsOf({ side }: Variant, { rounds, sideRounds }: Sizes): number {
  return side ? Math.min(rounds, sideRounds) : rounds;
}

/** How long it takes at most, in ms, when nothing is in the way. */
export function expectedMs(plan: Pick<Plan, "contenders" | "scenarios" | "sizes">): number {
  const { contenders, scenarios, sizes } = plan;
  const times = contenders.flatMap(({ cannot, program }) => {
    const variants = scenarios
      .flatMap(({ name, variants }) => (name in cannot ? [] : variants(sizes)))
      .filter((variant) => !(variant.key in cannot) && roundsOf(variant, sizes) > 0);
    const crowd = Math.max(1, ...variants.map(({ workers = 1 }) => workers));
    const warmUps = program.stays
      ? [sizes.rounds * warmUpMs(sizes, 1), crowd > 1 ? warmUpMs(sizes, crowd) : 0]
      : [];
    const measured = variants.map(
      (variant) => roundsOf(variant, sizes) * (variant.forMs + OVERHEAD_MS),
    );
    return [...warmUps, ...measured];
  });
  return times.reduce((sum, ms) => sum + ms, 0);
}

/** Why nothing new is begun any more. */
function endOf({ signal, until, sizes }: Plan): string | undefined {
  if (signal.aborted) return "the run was ended";
  if (performance.now() < until) return undefined;
  return `the ${sizes.minutesMax} minutes of this kind of run were over`;
}

interface Troupe {
  readonly contender: Contender;
  readonly crew: Crew;
  readonly rates: Rates;
}

async function runVariant(
  plan: Plan,
  troupe: Troupe,
  variant: Variant,
): Promise<Pick<Outcome, "figures" | "absent">> {
  const { crew } = troupe;
  const { workers = 1, forMs } = variant;
  try {
    if (crew.stays && crew.warm < workers) {
      const warmMs = warmUpMs(plan.sizes, workers);
      await onStage(plan, troupe, warmMs, (stage) => warmUp(stage, workers));
      crew.warm = workers;
    }
    return { figures: await onStage(plan, troupe, forMs, (stage) => variant.run(stage)) };
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    return { absent: { kind: error instanceof Unfit ? "cannot" : "failed", why } };
  }
}

/** Lets the crew act on new servers, which go afterwards. */
async function onStage<T>(
  { sizes, signal }: Plan,
  { contender, crew, rates }: Troupe,
  forMs: number,
  act: (stage: Stage) => Promise<T>,
): Promise<T> {
  await using servers = await contender.start();
  // What others have left to be written to the disk is not for this one to wait for.
  await promisify(execFile)("sync", { timeout: SYNC_MS_MAX });
  await using stage = new Stage(contender, { servers, crew }, sizes, rates);
  return await within(forMs + OVERHEAD_MS_MAX, signal, act(stage));
}

/** @throws Error when it takes longer, or the run is ended. */
async function within<T>(ms: number, signal: AbortSignal, promise: Promise<T>): Promise<T> {
  let end: () => void = () => {};
  const ended = new Promise<never>((_, reject) => {
    const timer = setTimeout(() => reject(new Error(`Not done within ${ms} ms.`)), ms);
    const abort = () => reject(new Error("The run was ended."));
    signal.addEventListener("abort", abort, { once: true });
    end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", abort);
    };
  });
  // Whoever loses the race may still reject.
  promise.catch(() => {});
  return Promise.race([promise, ended]).finally(() => end());
}

function summary(figures: Figures): string {
  const { rate, updates, startP50, startP99, resultP50, load, workflows, took, share } = figures;
  const texts = [
    figures.wal === undefined ? "" : `${figures.wal.toFixed(1)} kB of WAL`,
    workflows === undefined ? "" : `${Math.round(workflows).toLocaleString("en-US")} workflows/s`,
    took === undefined ? "" : `took ${took.toFixed(1)} ms`,
    rate === undefined ? "" : `${Math.round(rate).toLocaleString("en-US")}/s`,
    share === undefined ? "" : `${(100 * share).toFixed(1)} % of what is possible`,
    updates === undefined ? "" : `${Math.round(updates).toLocaleString("en-US")} updates/s`,
    load === undefined ? "" : `at ${Math.round(load).toLocaleString("en-US")}/s`,
    startP50 === undefined ? "" : `start p50 ${startP50.toFixed(2)} ms`,
    startP99 === undefined ? "" : `p99 ${startP99.toFixed(2)} ms`,
    resultP50 === undefined ? "" : `result p50 ${resultP50.toFixed(2)} ms`,
    figures.cpu === undefined ? "" : `${figures.cpu.toFixed(1)} µs of CPU a task`,
  ];
  return texts.filter((text) => text !== "").join(", ");
}
