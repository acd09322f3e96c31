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

/** Bundles `entry`. `sources` replaces the text of files, by their absolute paths. */
export async function openBundle(
  entry: string,
  sources?: ReadonlyMap<string, string>,
): Promise<Bundle> {
  // Inside the repository, so that packages are found.
  const outfile = join(ROOT, ".cache", "programs", `sim-${randomUUID()}.mjs`);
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
            const contents = sources?.get(path);
            return contents === undefined ? undefined : { contents, loader: "ts" };
          }),
      },
    ],
  });
  return { path: outfile, [Symbol.asyncDispose]: () => rm(outfile, { force: true }) };
}
