import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { findEnvFiles, loadRecordedEnv } from "./recorded-env.ts";

/** Loads the files of a new project from its subfolder `src`. */
async function load(envFiles: unknown, files: Record<string, string>, env = {}) {
  const folder = await mkdtemp(join(tmpdir(), "etask-env-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const manifest = JSON.stringify({ etask: { app: "tasks.ts", envFiles } });
  for (const [path, text] of Object.entries({ "package.json": manifest, ...files })) {
    await mkdir(dirname(join(folder, path)), { recursive: true });
    await writeFile(join(folder, path), text);
  }
  const warnings = loadRecordedEnv(findEnvFiles(join(folder, "src")), env);
  return { folder, env, warnings };
}

test("recorded env: the environment wins, then the first file, without a warning", async () => {
  const files = { ".env.local": "A=local\nB=local", ".env": "A=1\nB=2\nC=3" };
  const { env, warnings } = await load([".env.local", ".env"], files, { A: "set" });
  expect(env).toEqual({ A: "set", B: "local", C: "3" });
  expect(warnings).toEqual([]);
});

test("recorded env: a missing file, a folder, and a file that is not recorded are skipped", async () => {
  expect((await load([".env.local", ".env"], { ".env/pyvenv.cfg": "A=1" })).env).toEqual({});
  expect((await load(undefined, { ".env": "A=1" })).env).toEqual({});
});

test("recorded env: a relative store is relative to the package", async () => {
  const { folder, env } = await load([".env"], { ".env": "ETASK_STORE=embedded:./data" });
  expect(env).toEqual({ ETASK_STORE: `embedded:${join(folder, "data")}` });
});

test("recorded env: a mistake names its field or line", async () => {
  for (const given of [".env", [1], [""], null]) {
    await expect(load(given, {})).rejects.toThrow(/"etask.envFiles" in .* must be a list of paths/);
  }
  await expect(load([".env"], { ".env": "A=1\nsecret" })).rejects.toThrow(/env file .*, line 2/);
});
