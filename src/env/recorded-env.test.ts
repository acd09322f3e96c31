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
  await expect(load([".env"], { ".env": "A=1\nETASK_STORE secret" })).rejects.toThrow(
    /env file .*, line 2/,
  );
});

test("recorded env: a line of another tool stops nothing", async () => {
  const { env, warnings } = await load([".env"], { ".env": 'X="{"a":1}"\nBARE\n// note\nY=1' });
  expect({ env, warnings }).toEqual({ env: { X: '{"a":1}', Y: "1" }, warnings: [] });
});

test("recorded env: a reference gets the value that wins, from any file", async () => {
  const files = {
    ".env.local": `ETASK_STORE=embedded:\${STAGE}-\${USER}-\${CITY}\nCITY=rome`,
    ".env": "STAGE=test\nUSER=nobody\nCITY=paris",
  };
  const { folder, env, warnings } = await load([".env.local", ".env"], files, { USER: "ada" });
  expect(env).toMatchObject({ ETASK_STORE: `embedded:${join(folder, "test-ada-rome")}` });
  expect(warnings).toEqual([]);
});

test.each([
  [`ETASK_STORE=embedded:secret-\${STAGE}`, `\${STAGE} in ETASK_STORE`],
  [`ETASK_STORE=\${URL}\nURL=etcd://secret@\${HOST}`, `\${HOST} in ETASK_STORE`],
  [`ETASK_STORE=embedded:\${ETASK_STORE}`, `\${ETASK_STORE} in ETASK_STORE`],
  [`ETASK_STORE=etcd://a:\${secret}@db:1`, "a reference in ETASK_STORE"],
  [`ETASK_STORE=embedded:\${A:?secret}`, "a reference in ETASK_STORE"],
])("recorded env: %j is refused, unless the environment names the store", async (text, message) => {
  const env = {};
  const loading = load([".env"], { ".env": text }, env);
  await expect(loading).rejects.toThrow(`.env: ${message} cannot be expanded`);
  await expect(loading).rejects.not.toThrow("secret");
  expect(env).toEqual({});
  const named = { ETASK_STORE: "memory:" };
  expect((await load([".env"], { ".env": text }, { ...named })).env).toMatchObject(named);
});

test("recorded env: a $ that stays text gets a warning, except in single quotes", async () => {
  const { env, warnings } = await load([".env"], { ".env": `A=\${UNSET}\nB=$A\nC='\${A}'` });
  expect(env).toEqual({ A: `\${UNSET}`, B: "$A", C: `\${A}` });
  expect(warnings).toEqual([
    expect.stringContaining(`\${UNSET} in A cannot be expanded`),
    expect.stringContaining("$ in B is not expanded"),
  ]);
});

test("recorded env: a literal $ that is written as advised stays, without a warning", async () => {
  const { warnings } = await load([".env"], { ".env": `A=pa$word\nB=pa\${word}` });
  const advice = /\. For a literal \$, write %24 in a URL, or move .* to the environment\.$/;
  expect(warnings).toEqual([expect.stringMatching(advice), expect.stringMatching(advice)]);

  const url = "postgres://shop:pa%24word@db/shop";
  const files = { ".env": `ETASK_STORE=${url}\nTEXT=a\\\${b}` };
  const advised = await load([".env"], files, { SECRET: "pa$word" });
  expect(advised.env).toEqual({ ETASK_STORE: url, TEXT: `a\${b}`, SECRET: "pa$word" });
  expect(advised.warnings).toEqual([]);
});

test("recorded env: a reference that node --env-file has left is expanded too", async () => {
  const files = { ".env": `DIR=data\nA=\${DIR}\nB=\${DIR}\nC='\${DIR}'` };
  const loaded = { DIR: "data", A: `\${DIR}`, B: `own \${DIR}`, C: `\${DIR}` };
  expect((await load([".env"], files, { ...loaded })).env).toEqual({ ...loaded, A: "data" });
});

test("recorded env: a store that expands to nothing is refused, an empty one is not", async () => {
  const loading = load([".env"], { ".env": `URL=\nETASK_STORE=\${URL}` });
  await expect(loading).rejects.toThrow("ETASK_STORE refers to a variable that is empty");
  expect((await load([".env"], { ".env": "ETASK_STORE=" })).env).toEqual({ ETASK_STORE: "" });
});
