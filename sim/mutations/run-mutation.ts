/** Puts a known bug into the sources and runs its plan. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { ROOT } from "../bundle.ts";
import type { Failure, runSeeds } from "../seeds.ts";
import type { runPlan } from "../world/run.ts";
import { loadEdited } from "./edited-modules.ts";
import type { Mutation } from "./mutations.ts";
import type { AnyReport, runAnyPlan } from "./run-any-plan.ts";

/** A known bug with a plan. */
export type ScriptedMutation = Mutation & Required<Pick<Mutation, "plan">>;

/** The seeds that must find each known bug without a plan. */
export const SEARCHED_SEEDS = { first: 1_000, count: 100, mixed: true } as const;

/** Whether a known bug has a plan. */
export function isScripted(mutation: Mutation): mutation is ScriptedMutation {
  return mutation.plan !== undefined;
}

/** The first of {@link SEARCHED_SEEDS} that fails with a bug. */
export async function searchMutation(mutation: Mutation): Promise<Failure | undefined> {
  const run = (await builtWith(mutation, "sim/seeds.ts")).runSeeds as typeof runSeeds;
  const { first, count } = SEARCHED_SEEDS;
  for (let seed = first; seed < first + count; seed += 1) {
    const [failure] = (await run({ ...SEARCHED_SEEDS, first: seed, count: 1 })).failures;
    if (failure) return failure;
  }
  return undefined;
}

/**
 * Runs the plan of a mutation once with each seed, which decides latencies and the order of events.
 *
 * @throws Error when an edit no longer fits the source.
 */
export async function runMutation(
  mutation: ScriptedMutation,
  seeds: readonly number[],
): Promise<AnyReport[]> {
  const built = await builtWith(mutation, "sim/mutations/run-any-plan.ts");
  const run = built.runAnyPlan as typeof runAnyPlan;
  const reports: AnyReport[] = [];
  for (const seed of seeds) reports.push(await run({ ...mutation.plan, seed }));
  return reports;
}

/** Whether a run has found the bug. */
export function isCaught({ caughtBy }: Mutation, { findings }: AnyReport): boolean {
  return findings[0] !== undefined && caughtBy.includes(findings[0].invariant);
}

/**
 * Builds the simulation from edited sources, as a separate module.
 *
 * @throws Error when an edit no longer fits the source.
 */
export async function simulationWith(
  changes: Pick<Mutation, "name" | "edits">,
): Promise<typeof runPlan> {
  return (await builtWith(changes, "sim/world/run.ts")).runPlan as typeof runPlan;
}

/** The exports of any module of the repository, built in the same way. */
export async function builtWith(
  changes: Pick<Mutation, "name" | "edits">,
  entry: string,
): Promise<Record<string, unknown>> {
  return loadEdited(entry, await editedSources(changes));
}

/** The edited files of a mutation, by path. */
export async function editedSources({
  name,
  edits,
}: Pick<Mutation, "name" | "edits">): Promise<Map<string, string>> {
  const sources = new Map<string, string>();
  for (const { file, find, replace } of edits) {
    const path = join(ROOT, file);
    const text = sources.get(path) ?? (await readFile(path, "utf8"));
    const count = text.split(find).length - 1;
    if (count !== 1) {
      throw new Error(
        `The mutation "${name}" does not fit ${file} any more: ${JSON.stringify(find)} is there ` +
          `${count} times. Look at what has changed and put the bug back another way.`,
      );
    }
    sources.set(
      path,
      text.replace(find, () => replace),
    );
  }
  return sources;
}
