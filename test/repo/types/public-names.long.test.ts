/** Users can name every type that etask gives them, as `"declaration": true` requires. */
import { statSync } from "node:fs";
import { cp, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { runIn } from "../package/installed.ts";
import { ROOT } from "../tidy/files.ts";
import { unnameableTypes } from "./public-names.ts";

const COMPILE_MS_MAX = 300_000;

/** Each is compiled alone, because what one imports would help the others. */
const PROGRAMS = {
  main: `
    import { type App, declareTask, defineTask, type TaskContext } from "etask";
    import { chain, group } from "etask/canvas";
    export const step = <T,>(ctx: TaskContext, work: () => Promise<T>) => ctx.step("work", work);
    export const task = <In, Out>(run: (input: In) => Out) => defineTask({ name: "t", run });
    export const declared = <In, Out>() => declareTask<In, Out>({ name: "t" });
    export const queue = async (app: App) => ({ ...(await app.queues.get("mail")) });
    export const schedule = async (app: App) => ({ ...(await app.schedules.get("nightly")) });
    export const copies = { chain, group, declareTask, defineTask };
    export const methods = ({ tasks }: App) => [tasks.ask, tasks.signal, tasks.enqueue] as const;`,
  alone: `
    import type { EtcdStore } from "etask/store/etcd";
    export const entry = (store: EtcdStore) => store.get("key");`,
};

test("types: every type in a public signature is exported", () => {
  expect(unnameableTypes(ROOT)).toEqual([]);
});

test("types: a type that is not exported, or whose entry point is not loaded, is found", () => {
  const edit = (text: string) =>
    text
      .replace("export type { Arrived, ", "export type { ")
      .replace('export type {} from "../../index.js";', "");
  expect(unnameableTypes(ROOT, edit)).toEqual(
    expect.arrayContaining([
      expect.stringMatching(/^\w+ > Arrived$/),
      "store/etcd/EtcdStore > Entry",
    ]),
  );
});

test("types: a user's helpers compile with declarations", async () => {
  const folder = await mkdtemp(join(tmpdir(), "etask-names-"));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  // A copy, because the compiler would reach the files of a linked package by relative paths.
  const copy = join(folder, "node_modules/etask");
  const filter = (path: string) => path.endsWith(".d.ts") || statSync(path).isDirectory();
  await cp(join(ROOT, "dist"), join(copy, "dist"), { recursive: true, filter });
  await cp(join(ROOT, "package.json"), join(copy, "package.json"));
  await symlink(join(ROOT, "node_modules"), join(copy, "node_modules"));
  const tsc = join(ROOT, "node_modules/typescript/bin/tsc");
  const flags = ["--strict", "--declaration", "--skipLibCheck", "--module", "nodenext"];
  for (const [name, text] of Object.entries(PROGRAMS)) {
    await writeFile(join(folder, `${name}.mts`), text);
    const args = [tsc, ...flags, "--target", "esnext", `${name}.mts`];
    const ended = await runIn(folder, process.execPath, args, COMPILE_MS_MAX);
    expect(ended).toMatchObject({ code: 0, stdout: "" });
  }
});
