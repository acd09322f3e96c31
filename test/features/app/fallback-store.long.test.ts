/** The warning of an app that falls back to `.etask` in what looks like a deployment. */
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { ROOT } from "../../../scripts/setup.mjs";

const DEPLOYED = { DATABASE_URL: "file:./shop.db" };
const TWO_APPS = "await (await createApp()).close(); await (await createApp()).close();";
const WORKER = [join(ROOT, "dist/cli/main.js"), "worker", "--app"];
const STOPS_ITS_WORKER = `
  const stop = defineTask({ name: "stop", run: () => void process.kill(process.pid) });
  export const app = createApp({ tasks: [stop] });
  await stop.delay();`;

/** Runs `code` as a module of a project that has a default folder. */
async function warningsOf(code: string, env: object, args: string[] = [], from = "project") {
  const folder = await mkdtemp(join(tmpdir(), "etask-fallback-"));
  onTestFinished(() => rm(folder, { recursive: true, force: true }));
  const file = join(folder, "project/app.mjs");
  await mkdir(join(folder, "project/.etask"), { recursive: true });
  await writeFile(join(folder, "project/package.json"), "{}");
  const etask = JSON.stringify(join(ROOT, "dist/index.js"));
  await writeFile(file, `import { createApp, defineTask } from ${etask};\n${code}`);
  const options = { cwd: join(folder, from), env: { ...env } };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [...args, file], options);
  return (stdout + stderr).split("\n").filter((line) => line.includes("no store is configured"));
}

test.each([
  [{ DATABASE_URL: "postgresql://shop:hunter2@127.0.0.1/shop" }, /ETASK_STORE="\$DATABASE_URL"/],
  [DEPLOYED, /DATABASE_URL is set.*ETASK_STORE=postgres:.*embedded:.*project\/\.etask/],
])("with %j, two apps warn once and say how to choose", async (env, advice) => {
  const warnings = await warningsOf(TWO_APPS, env);
  expect(warnings).toEqual([expect.stringMatching(advice)]);
  expect(warnings[0]).not.toContain("hunter2");
});

test.each([
  ["in development", TWO_APPS, {}],
  ["with ETASK_STORE", TWO_APPS, { ...DEPLOYED, ETASK_STORE: "embedded:./.etask" }],
  ["with store", 'await (await createApp({ store: "embedded:./.etask" })).close();', DEPLOYED],
  ["if it is never opened, as in a build", "createApp();", DEPLOYED],
])("an app does not warn %s", async (_when, code, env) => {
  expect(await warningsOf(code, env)).toEqual([]);
});

test.each(["project", "."])("a worker that starts in the folder %j warns once", async (from) => {
  expect(await warningsOf(STOPS_ITS_WORKER, DEPLOYED, WORKER, from)).toHaveLength(1);
});

test("a worker with ETASK_STORE does not warn", async () => {
  const env = { ...DEPLOYED, ETASK_STORE: "embedded:./.etask" };
  expect(await warningsOf(STOPS_ITS_WORKER, env, WORKER)).toEqual([]);
});
