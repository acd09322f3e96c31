/** Real programs that shield themselves from SIGTERM, as command tasks and as methods. */
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { type Clock, systemClock } from "../../../src/base/time/clock.ts";
import { encrypt } from "../../../src/codec/index.ts";
import { commandMethod } from "../../../src/kinds/command/command-method.ts";
import { commandTask } from "../../../src/kinds/command/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import type { TaskView } from "../../../src/task/read/view.ts";
import { openCluster, until, WAIT } from "../fleets/cluster.ts";

const SCRIPT = `trap 'echo >told' TERM; echo >>starts
until [ -e go ] || [ ! -e starts ]; do sleep 0.02; done; echo formatted`;
const EXIT = { exitCode: 0, message: expect.stringMatching(/exited with code 0.*"formatted"/) };
const KINDS = ["task", "method"] as const;

const HARD_MS = 3_600_007;

/** The real clock, except that the test decides when a limit of `HARD_MS` is reached. */
function createClock() {
  const limits: (() => void)[] = [];
  const after: Clock["after"] = (ms, action) => {
    if (ms === HARD_MS) limits.push(action);
    return systemClock.after(ms, action);
  };
  const clock: Clock = Object.assign(Object.create(systemClock), { after });
  return { clock, timeOut: () => limits.at(-1)?.() };
}

async function openFolder() {
  const path = await mkdtemp(join(tmpdir(), "etask-exit-"));
  return { path, [Symbol.asyncDispose]: () => rm(path, { recursive: true, force: true }) };
}

/** Starts a format that runs until `finish` is called. */
async function openFormat(kind: (typeof KINDS)[number], zeroMeansDone: boolean, options: object) {
  const folder = await openFolder();
  const cwd = folder.path;
  const program = { command: ["sh", "-c", SCRIPT], cwd, killGrace: "1m", zeroMeansDone } as const;
  const shared = { name: "format", ...options };
  const format =
    kind === "task"
      ? commandTask({ ...shared, ...program, result: "text" })
      : rpcTask({ ...shared, method: "format", agent: "a" });
  const codec = encrypt({ keys: [Buffer.alloc(32, 7).toString("base64")] });
  const { clock, timeOut } = createClock();
  const cluster = await openCluster([format], { codec, clock });
  const method = await commandMethod(program, { agent: "a", folder: cwd, clock: systemClock });
  await cluster.startAgent("a", { methods: { format: method }, codec });
  const worker = await cluster.startWorker();
  const task = await cluster.app.tasks.enqueue("format", {}, { id: "x" });
  await until(() => existsSync(join(cwd, "starts")));
  const view = async () => (await cluster.app.tasks.get("x")) as TaskView;
  return {
    ...cluster,
    worker,
    task,
    view,
    timeOut,
    finish: async () => {
      await until(() => existsSync(join(cwd, "told")));
      await writeFile(join(cwd, "go"), "");
    },
    starts: async () => (await readFile(join(cwd, "starts"))).length,
    [Symbol.asyncDispose]: async () => {
      await folder[Symbol.asyncDispose]();
      await cluster[Symbol.asyncDispose]();
    },
  };
}

const ONCE = { atMostOnce: true };
const HARD = { timeout: { hard: HARD_MS } };
const RETRIED = { ...HARD, retry: { attempts: 2, delay: 1 } };

test.concurrent.for(KINDS)("exit: that of a %s is recorded after its timeout", async (kind) => {
  await using it = await openFormat(kind, false, { ...ONCE, ...HARD });
  const warnings = async () => (await it.app.tasks.retry("x", { dryRun: true })).warnings;
  it.timeOut();
  await it.task.settle(WAIT);
  expect(await warnings()).toEqual([expect.stringContaining("etask tasks resolve x")]);
  await it.finish();
  await until(async () => (await it.view()).error?.exitCode === 0);
  const error = { ...EXIT, code: "ATTEMPT_TIMEOUT" };
  expect(await it.view()).toMatchObject({ state: "failed", error, attempts: [{ error }] });
  expect(await warnings()).toEqual([expect.stringContaining("etask tasks resolve x")]);
  await it.app.tasks.resolve("x", { result: null, force: true });
  expect(await it.view()).toMatchObject({ attempts: [{ error }] });
  await using keyless = await createApp({ store: it.storage.open(), logger: false });
  const sealed = await keyless.tasks.get("x");
  expect(sealed?.attempts[0]?.error).toMatchObject({ exitCode: 0 });
  expect(JSON.stringify(sealed)).not.toContain("formatted");
});

test.concurrent.for(KINDS)("exit: with zeroMeansDone, a %s has a late result", async (kind) => {
  await using it = await openFormat(kind, true, ONCE);
  await it.task.cancel({ grace: 0 });
  await it.task.settle(WAIT);
  await it.finish();
  await until(async () => (await it.view()).lateResult);
  expect((await it.view()).lateResult?.result).toBe("formatted");
});

test.concurrent.for([
  ["task", true],
  ["method", true],
  ["task", false],
  ["method", false],
] as const)("exit: a retry of a %s waits for it (zeroMeansDone: %s)", async ([kind, isDone]) => {
  await using it = await openFormat(kind, isDone, RETRIED);
  it.timeOut();
  if (kind === "method") await until(async () => (await it.view()).attempt === 2);
  await it.finish();
  await it.task.settle(WAIT);
  expect(await it.view()).toMatchObject({ state: "succeeded", result: "formatted" });
  expect(await it.starts()).toBe(isDone ? 1 : 2);
  if (isDone) return;
  await until(async () => (await it.view()).attempts[0]?.error?.exitCode === 0);
  expect((await it.view()).attempts[0]).toMatchObject({ outcome: "timeout", error: EXIT });
});

test.concurrent("exit: it is recorded after a worker's stop", async () => {
  await using it = await openFormat("task", false, ONCE);
  await it.worker.stop();
  await it.finish();
  await until(async () => (await it.view()).error?.exitCode === 0);
  expect((await it.view()).error).toMatchObject({ ...EXIT, code: "OUTCOME_UNKNOWN" });
});

test.concurrent.for([{}, ONCE])("exit: a stopping worker waits for it (%o)", async (options) => {
  await using it = await openFormat("task", true, options);
  // Longer than the worker waits for other programs.
  await Promise.all([it.worker.stop(), systemClock.sleep(1_500).then(it.finish)]);
  expect(await it.view()).toMatchObject({ state: "succeeded", result: "formatted" });
});

test.concurrent("exit: a retry warns of a late result, and a resolve takes it", async () => {
  await using it = await openFormat("task", true, {});
  await it.task.cancel({ grace: 0 });
  await it.task.settle(WAIT);
  await it.finish();
  await until(async () => (await it.view()).lateResult);
  const { warnings } = await it.app.tasks.retry("x", { dryRun: true });
  expect(warnings).toEqual([expect.stringMatching(/late result.*etask tasks resolve x/)]);
  await it.app.tasks.resolve("x", { result: "formatted" });
  expect(await it.view()).toMatchObject({ state: "succeeded" });
});

test.concurrent("exit: the Beat records it if the worker is gone", async () => {
  await using it = await openFormat("method", false, ONCE);
  await it.task.cancel({ grace: 0 });
  await it.task.settle(WAIT);
  await it.worker.kill();
  await it.finish();
  await until(async () => (await it.keys("accepted/")).length === 0);
  expect(await it.view()).toMatchObject({ state: "cancelled", attempts: [{ error: EXIT }] });
});

test("exit: zeroMeansDone must be a boolean, and agree with exitCodes", () => {
  const define = (options: object) => () => commandTask({ name: "x", command: "x", ...options });
  expect(define({ zeroMeansDone: "yes" })).toThrow("zeroMeansDone");
  expect(define({ zeroMeansDone: true, exitCodes: { 0: "retry" } })).toThrow("exitCodes.0");
});

test("a #! line is read as UTF-8", async () => {
  await using folder = await openFolder();
  const home = join(folder.path, "jürgen\u00a0à");
  await mkdir(home);
  await symlink("/bin/sh", join(home, "sh"));
  await writeFile(join(folder.path, "script"), `#!${home}/sh\necho 1\n`, { mode: 0o755 });
  const context = { agent: "a", folder: folder.path, clock: systemClock };
  await expect(commandMethod({ command: "./script" }, context)).resolves.toBeTypeOf("function");
});
