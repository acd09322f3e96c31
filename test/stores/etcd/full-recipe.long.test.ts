/** Follows the manual's recipe for a full etcd, on one that is full. */

import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { findEtcd } from "../../../scripts/etcd.mjs";
import { ROOT } from "../../../scripts/setup.mjs";
import { type App, createApp } from "../../../src/app/app.ts";
import { runLoop } from "../../../src/base/async/loop.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { runCompactor } from "../../../src/beat/compactor.ts";
import { runSpaceWatch } from "../../../src/beat/space.ts";
import { runWorkflowSweeper } from "../../../src/beat/sweeper.ts";
import { put } from "../../../src/store/part.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { createFastClock } from "../../support/fast-clock.ts";
import { HANG_MS } from "../../support/hang.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";

const MIB = 1024 ** 2;
const FILLER = Buffer.alloc(MIB / 2);
const REASON = "Workflow a-large is too large to be removed from a full etcd";

const child = defineTask({ name: "child", run: () => 1 });
const flow = defineTask({
  name: "flow",
  retention: "1h",
  run: async ({ steps = 0, children = 0 }: Size, ctx) => {
    for (let index = 0; index < steps; index += 1) await ctx.step(`step ${index}`, () => index);
    for (let index = 0; index < children; index += 1) {
      await ctx.run(child, undefined, { as: `child ${index}` });
    }
  },
});
const bulky = defineTask({ name: "bulky", run: (_text: string, ctx) => ctx.step("only", () => 1) });

interface Size {
  readonly steps?: number;
  readonly children?: number;
}

/** Runs the workflows and a few bulky ones, then fills etcd with history until it has the alarm. */
async function fill(app: App, server: EtcdServer, sizes: Record<string, Size>): Promise<void> {
  const worker = app.createWorker();
  await worker.start();
  for (const [id, size] of Object.entries(sizes)) await (await flow.delay(size, { id })).result();
  for (const id of ["bulky-1", "bulky-2"]) {
    await (await bulky.delay("x".repeat(250_000), { id })).result();
  }
  await worker.stop();
  const write = () => app.store.commit([{ guards: [], writes: [put("filler", FILLER)] }]);
  const untilRefused = async () => {
    for (let count = 0; count < 1_000; count += 1) await write();
  };
  await expect(untilRefused()).rejects.toMatchObject({ code: "STORE_FULL" });
  await server.ctl("del", "--prefix", "etask/filler");
  expect(await server.ctl("alarm", "list")).toContain("NOSPACE");
}

/** The commands of the recipe, by the line. */
async function recipe(): Promise<string[]> {
  const page = await readFile(join(ROOT, "docs/operating/etcd.md"), "utf8");
  const [, block = ""] = /## STORE_FULL\n.*?```sh\n(.*?)\n```/s.exec(page) ?? [];
  return block.split(/\n(?! )/);
}

async function shell(server: EtcdServer, command: string) {
  const { etcdctl } = await findEtcd("3.5");
  const { host, port } = server.endpoint;
  const patient = `--dial-timeout=${HANG_MS}ms --command-timeout=${HANG_MS}ms`;
  const ctl = `etcdctl() { "$CTL" ${patient} "$@"; }`;
  const script = `etask() { "$NODE" "$MAIN" "$@"; }; ${ctl}; ${command}`;
  const env = {
    PATH: process.env.PATH,
    NODE: process.execPath,
    MAIN: join(ROOT, "dist/cli/main.js"),
    CTL: etcdctl,
    ETASK_STORE: server.url,
    ETCDCTL_ENDPOINTS: `${host}:${port}`,
  };
  return promisify(execFile)("sh", ["-c", script], { env }).then(
    (output) => ({ ...output, code: 0 }),
    (error: { stdout: string; stderr: string; code: number }) => error,
  );
}

const idsIn = async (app: App) => (await app.tasks.list({ roots: true })).items.map(({ id }) => id);
const open = ({ url }: EtcdServer) =>
  createApp({ store: url, tasks: [flow, child, bulky], beat: false, logger: false });

test("the recipe removes small workflows, refuses a large one, and then makes room", async () => {
  await using server = await startEtcd({ quotaBytes: 8 * MIB });
  await using app = await open(server);
  const sizes = { "a-large": { steps: 40 }, children: { children: 5 }, steps: { steps: 20 } };
  await fill(app, server, sizes);
  const [list = "", remove = "", ...rest] = await recipe();
  expect((await shell(server, list)).stdout).toContain("a-large");

  const byId = await shell(server, remove.replace("ID…", "a-large children steps"));
  expect(byId.stdout).toBe("children removed\nsteps removed\n");
  expect(byId.stderr).toContain(REASON);
  const byFilter = await shell(server, remove.replace("ID…", "--state succeeded"));
  expect(byFilter.stdout).toBe("bulky-1\nbulky-2\n");
  expect(byFilter.stderr).toContain(REASON);
  expect([byId.code, byFilter.code]).not.toContain(0);
  expect(await idsIn(app)).toEqual(["a-large"]);
  expect(await server.ctl("get", "--keys-only", "--prefix", "")).not.toMatch(/children|bulky-/);

  const doctor = rest.pop() as string;
  for (const command of rest) expect(await shell(server, command)).toMatchObject({ code: 0 });
  expect((await shell(server, doctor)).stdout).not.toContain("NOSPACE");
  expect(await shell(server, remove.replace("ID…", "a-large"))).toMatchObject({ code: 0 });
  expect(await idsIn(app)).toEqual([]);
});

test("the Beat sweeps past a large workflow, which goes once the quota is raised", async () => {
  const options = { quotaBytes: 8 * MIB };
  await using server = await startEtcd(options);
  await using app = await open(server);
  // More than the sweeper examines together.
  const small = Array.from({ length: 20 }, (_, index) => [`small-${index}`, { steps: 1 }]);
  await fill(app, server, { "a-large": { steps: 40 }, ...Object.fromEntries(small) });
  const sweepUntil = async (left: readonly string[]) => {
    const ending = new AbortController();
    const clock = createWrongClock(systemClock, 5 * 86_400_000);
    const beat = { store: app.store, clock, random: systemRandom };
    const sweeping = runWorkflowSweeper(beat, ending.signal);
    const isSwept = expect.poll(() => idsIn(app)).toEqual(left);
    await Promise.all([sweeping, isSwept.finally(() => ending.abort())]);
  };
  await sweepUntil(["a-large"]);

  options.quotaBytes = 32 * MIB;
  await server.restart();
  await server.ctl("alarm", "disarm");
  await sweepUntil([]);
});

test("the Beat removes tasks that are kept for their ids, although etcd refuses writes", async () => {
  await using server = await startEtcd({ quotaBytes: 8 * MIB });
  await using app = await open(server);
  // Half of the quota, which no compaction frees.
  for (let index = 0; index < 8; index += 1) {
    await app.store.commit([{ guards: [], writes: [put(`kept/${index}`, FILLER)] }]);
  }
  await fill(app, server, {});
  const ending = new AbortController();
  const runtime = { clock: createWrongClock(createFastClock(20), 7_200_000), random: systemRandom };
  const beat = { ...runtime, store: app.store, leader: "me", options: { compactionMs: 180_000 } };
  const loops = [runSpaceWatch, runCompactor].map((run) =>
    runLoop(run.name, runtime, ending.signal, (ends) => run(beat, ends)),
  );
  const isSwept = expect.poll(() => idsIn(app)).toEqual([]);
  await Promise.all([...loops, isSwept.finally(() => ending.abort())]);
});
