/** Builds the comparison with an engine whose sources have been edited. */

import { randomUUID } from "node:crypto";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import type { Edit } from "../../../sim/mutations/mutations.ts";
import type * as checks from "./check.ts";

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));

export type Checks = typeof checks;

/**
 * The edited files, by path.
 *
 * @throws Error when an edit no longer fits the source.
 */
export async function edited(edits: readonly Edit[]): Promise<Map<string, string>> {
  const sources = new Map<string, string>();
  for (const { file, find, replace } of edits) {
    const path = join(ROOT, file);
    const parts = (sources.get(path) ?? (await readFile(path, "utf8"))).split(find);
    if (parts.length !== 2) {
      throw new Error(
        `A known bug does not fit ${file} any more: ${JSON.stringify(find)} is there ` +
          `${parts.length - 1} times. Put the bug back another way in test/system/model/known-bugs.ts.`,
      );
    }
    sources.set(path, parts.join(replace));
  }
  return sources;
}

/** `check.ts` with all that it imports, as a separate module. */
export async function checksWith(edits: readonly Edit[]): Promise<Checks> {
  const sources = await edited(edits);
  // Inside the repository, so that packages are found.
  const outfile = join(ROOT, ".cache", "programs", `model-${randomUUID()}.mjs`);
  try {
    await build({
      entryPoints: [join(ROOT, "test/system/model/check.ts")],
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
