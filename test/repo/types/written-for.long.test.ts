/** Each `written-for-*.ts` compiles with its own release, and with this one. */
import { cp, mkdir, mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { HANG_MS } from "../../support/hang.ts";
import { buildRelease } from "../../support/releases.ts";
import { runIn } from "../package/installed.ts";
import { ROOT } from "../tidy/files.ts";

const COMPILE_MS_MAX = 300_000;

/** Compiles the code for `release` with the package in the folder `root`. */
async function compile(release: string, root: string) {
  const folder = await mkdtemp(join(tmpdir(), "etask-written-for-"));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  await mkdir(join(folder, "node_modules"));
  await symlink(root, join(folder, "node_modules/etask"));
  await cp(new URL(`./written-for-${release}.ts`, import.meta.url), join(folder, "code.mts"));
  const tsc = join(ROOT, "node_modules/typescript/bin/tsc");
  const flags = ["--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext"];
  return runIn(folder, process.execPath, [tsc, ...flags, "code.mts"], COMPILE_MS_MAX);
}

test.each(["0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0"] as const)(
  "types: code that compiles with %s still compiles",
  async (release) => {
    for (const root of [await buildRelease(release), ROOT]) {
      expect(await compile(release, root), root).toMatchObject({ code: 0, stdout: "" });
    }
  },
  2 * HANG_MS,
);
