import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { STORE_NOTES } from "./default-store.ts";
import { loadProcessEnv } from "./store-warnings.ts";

test("store warnings: only an unrecorded file of the current mode is named", async () => {
  const folder = await mkdtemp(join(tmpdir(), "etask-env-"));
  const { hasRecord = false } = STORE_NOTES;
  onTestFinished(async () => {
    STORE_NOTES.hasRecord = hasRecord;
    await rm(folder, { recursive: true });
  });
  const path = join(folder, ".env.production");
  await writeFile(path, "ETASK_STORE=etcd://db:2379");
  const refusalFor = (paths: string[], env: NodeJS.Dict<string>) =>
    loadProcessEnv({ folder, paths }, env).disputed?.[0]?.text;

  expect(refusalFor([], { NODE_ENV: "production" })).toContain(`${path} sets another ETASK_STORE`);
  expect(refusalFor([path], { NODE_ENV: "production" })).toBeUndefined();
  expect(refusalFor([], { NODE_ENV: "production", ETASK_STORE: "memory:" })).toBeUndefined();
  expect(refusalFor([], {})).toBeUndefined();
  await writeFile(path, "ETASK_STORE=etcd://db:2379\nETASK_TOKEN=cut#short");
  expect(refusalFor([], { NODE_ENV: "production" })).toContain("sets another ETASK_STORE");
});
