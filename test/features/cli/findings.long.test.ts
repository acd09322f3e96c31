import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { missingHookWrite } from "../../../src/task/indexes/lasting-findings.ts";
import { readTask, type StoredTask } from "../../../src/task/read/task-reader.ts";
import { defineFailingRefund } from "../../support/failed-refund.ts";
import { HANG_MS } from "../../support/hang.ts";
import { makeSandbox } from "./command.ts";

const MAIN = new URL("../../../dist/cli/main.js", import.meta.url).pathname;
const SLOW = { timeout: HANG_MS };

test("findings: the commands list and dismiss a failed undo", SLOW, async () => {
  await using sandbox = await makeSandbox();
  const order = defineFailingRefund();
  await using app = await createApp({ store: sandbox.store, tasks: [order], logger: false });
  await app.createWorker().start();
  await (await order.delay(undefined, { id: "o" })).settle();
  const said = async (...args: string[]) => (await sandbox.etask(...args)).stdout;
  expect(await said("doctor")).toContain("task o (order) could not be undone");
  expect(await said("findings", "list")).toMatch(/\no +order +undo-failed /);
  expect(await said("findings", "dismiss", "o")).toBe("o dismissed");
  expect(await said("findings", "dismiss", "o")).toBe("o has no finding; nothing changed");
});

test("findings: a hook that no worker has is not listed as failed", SLOW, async () => {
  await using sandbox = await makeSandbox();
  await using app = await createApp({ store: sandbox.store, logger: false });
  await app.tasks.enqueue("refund", null, { id: "h" });
  const hook = (await readTask(app.store, "h")) as StoredTask;
  await app.store.commit([{ guards: [], writes: [missingHookWrite(hook, Date.now())] }]);
  const { stdout } = await sandbox.etask("findings", "list");
  expect(stdout).toMatch(/\nh +refund +hook-missing +\S+ +unfinished /);
});

test("findings: a worker is reported while its event loop is blocked", SLOW, async () => {
  await using sandbox = await makeSandbox();
  await using app = await createApp({
    store: sandbox.store,
    tasks: [defineFailingRefund()],
    logger: false,
    beat: false,
  });
  await app.createWorker({ name: "busy", leaseTtl: "10s" }).start();
  const blocked = "the event loop of worker busy";
  let said = "";
  // Waiting for the command blocks this process, and so the worker.
  for (const end = Date.now() + HANG_MS; !said.includes(blocked) && Date.now() < end;) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3_000);
    said = String(spawnSync(process.execPath, [MAIN, "doctor", "--store", sandbox.store]).stdout);
  }
  expect(said).toContain(blocked);
  const doctor = async () => (await sandbox.etask("doctor")).stdout;
  await expect.poll(doctor, { interval: 500 }).not.toContain(blocked);
});

test("doctor: a caution has a line of its own, before the step and its command", SLOW, async () => {
  await using sandbox = await makeSandbox();
  const order = defineTask({
    name: "order",
    retry: { attempts: 1 },
    onFailed: () => {},
    async run(_: undefined, ctx) {
      await ctx.step("charge", () => 1, { undo: () => Promise.reject(new Error("blocked")) });
      throw new Error("out of stock");
    },
  });
  await using app = await createApp({ store: sandbox.store, tasks: [order], logger: false });
  await app.createWorker().start();
  await (await order.delay(undefined, { id: "o" })).settle();
  const { stdout } = await sandbox.etask("doctor");
  expect(stdout).toMatch(/^ +Caution: .*onFailed.*\n +Fix the cause[^.]*: etask tasks retry o$/m);
});
