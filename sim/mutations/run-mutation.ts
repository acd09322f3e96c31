/** Puts a known bug into the sources and runs its plan. */
import { randomUUID } from "node:crypto";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import type { Report, runPlan } from "../world/run.ts";
import type { Mutation } from "./mutations.ts";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

/**
 * Runs the plan of a mutation once with each seed, which decides latencies and the order of events.
 *
 * @throws Error when an edit no longer fits the source.
 */
export async function runMutation(mutation: Mutation, seeds: readonly number[]): Promise<Report[]> {
  const run = await simulationWith(mutation);
  const reports: Report[] = [];
  for (const seed of seeds) reports.push(await run({ ...mutation.plan, seed }));
  return reports;
}

/** Whether a run has found the bug. */
export function isCaught({ caughtBy }: Mutation, { findings }: Report): boolean {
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

/** The exports of any module of the simulation, built in the same way. */
export async function builtWith(
  changes: Pick<Mutation, "name" | "edits">,
  entry: string,
): Promise<Record<string, unknown>> {
  const sources = await editedSources(changes);
  // Inside the repository, so that packages are found.
  const outfile = join(ROOT, ".cache", "programs", `mutation-${randomUUID()}.mjs`);
  try {
    await build({
      entryPoints: [join(ROOT, entry)],
      outfile,
      bundle: true,
      format: "esm",
      platform: "node",
      target: "node20",
      packages: "external",
      plugins: [
        {
          name: "edits",
          setup: ({ onLoad }) =>
            onLoad({ filter: /\.ts$/ }, ({ path }) => {
              const contents = sources.get(path);
              return contents === undefined ? undefined : { contents, loader: "ts" };
            }),
        },
      ],
    });
    return await import(outfile);
  } finally {
    await rm(outfile, { force: true });
  }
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
        `The mutation "${name}" does not fit ${file} any more: what it replaces is there ` +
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
