/** Builds a module of the simulation as one file, which loads and runs faster than its sources. */
import { randomUUID } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";

/** The folder of the repository. */
export const ROOT: string = fileURLToPath(new URL("..", import.meta.url));

/** A file that exists until it is disposed of. */
export interface Bundle extends AsyncDisposable {
  readonly path: string;
}

/** Bundles `entry` with all that it imports, except packages. */
export async function openBundle(entry: string): Promise<Bundle> {
  // Inside the repository, so that packages are found.
  const outfile = join(ROOT, ".cache", "programs", `sim-${randomUUID()}.mjs`);
  await build({
    entryPoints: [join(ROOT, entry)],
    outfile,
    bundle: true,
    format: "esm",
    platform: "node",
    target: "node26",
    packages: "external",
  });
  return { path: outfile, [Symbol.asyncDispose]: () => rm(outfile, { force: true }) };
}
