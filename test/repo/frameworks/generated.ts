/**
 * Projects as their generators write them, installed by a real package manager. They lie outside
 * the repository, so that they find none of its packages.
 */
import { mkdtemp, realpath, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { runIn } from "../package/installed.ts";
import { type Frameworks, INSTALL_MS_MAX } from "./installed.ts";
import { addFiles, type Section } from "./sections.ts";

/** A generated project; disposing of it deletes it. */
export interface Generated extends AsyncDisposable {
  readonly folder: string;
}

type Manager = "npm" | "pnpm";

/** The default page of create-next-app downloads fonts at each build; `--empty` does not. */
export function nextApp(manager: Manager): readonly string[] {
  const options = ["--yes", "--empty", "--disable-git", "--skip-install", `--use-${manager}`];
  return ["create-next-app", "shop", ...options];
}

/** `sv create`, with the adapter for a Node server. */
export function svelteKitApp(): readonly string[] {
  const options = ["--template", "minimal", "--types", "ts", "--no-install"];
  return ["sv", "create", "shop", ...options, "--add", "sveltekit-adapter=adapter:node"];
}

/** `nest new`, for ES modules and Vitest or for CommonJS and Jest. */
export function nestApp(type: "esm" | "cjs"): readonly string[] {
  const options = ["--no-interactive", "--skip-git", "--skip-install", "--skip-skills"];
  return ["nest", "new", "shop", ...options, "--package-manager", "pnpm", "--type", type];
}

/**
 * Runs a generator, installs the project with etask, and adds the files of a recipe. Without a
 * `manager`, it installs nothing.
 */
export async function generate(
  { folder: tools, tarball }: Frameworks,
  generator: readonly string[],
  manager?: Manager,
  files: Section["files"] = {},
): Promise<Generated> {
  const parent = await realpath(await mkdtemp(join(tmpdir(), "etask-generated-")));
  const folder = join(parent, "shop");
  const remove = () => rm(parent, { recursive: true, force: true });
  const variables = [
    `PATH=${join(tools, "node_modules", ".bin")}:${process.env.PATH}`,
    // create-next-app would use, and replace, the preferences of whoever runs the tests.
    `XDG_CONFIG_HOME=${parent}`,
  ];
  const run = async (cwd: string, words: readonly string[]) => {
    const { code, stdout, stderr } = await runIn(
      cwd,
      "env",
      [...variables, ...words],
      INSTALL_MS_MAX,
    );
    expect(code, stdout + stderr).toBe(0);
  };
  const options = manager === "npm" ? ["--no-audit"] : ["--store-dir", join(tools, "pnpm-store")];
  try {
    await run(parent, generator);
    if (manager) await run(folder, [manager, "add", tarball, "--ignore-scripts", ...options]);
    await addFiles(folder, files);
  } catch (error) {
    await remove();
    throw error;
  }
  return { folder, [Symbol.asyncDispose]: remove };
}
