import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { defineFailingDeploy } from "../../support/failed-deploy.ts";
import { withinAt, withinTerminal } from "./within.ts";

/** The plans of `a`, `b` and `c` have a warning, that of `safe` has none. */
async function failedDeploys() {
  const folder = await mkdtemp(join(tmpdir(), "etask-recovery-"));
  const [store, deploy] = [`embedded:${folder}`, defineFailingDeploy()];
  const app = await createApp({ store, tasks: [deploy], logger: false });
  onTestFinished(() => app.close().then(() => rm(folder, { recursive: true })));
  await using worker = app.createWorker();
  await worker.start();
  const fail = async (id: string) => (await deploy.delay(id !== "safe", { id })).settle();
  await Promise.all(["a", "b", "c", "safe"].map(fail));
  const failed = async () => (await app.tasks.failed()).items.map(({ id }) => id).sort();
  return { store, failed };
}

test("retry: a dry run prints the plan, and only a terminal asks about a warning", async () => {
  const { store, failed } = await failedDeploys();
  const dry = await withinAt(store, "tasks", "retry", "a", "--dry-run", "--rerun", "check");
  expect(dry.stdout).toMatch(/runs again: vm, check\n {2}keeps: +install\n {2}warning: .*install/);
  const asked = await withinTerminal(store, "\ny\n", "tasks", "retry", "a", "safe", "b");
  expect([asked.code, asked.stderr.match(/\[y\/N\]/g)?.length]).toEqual([1, 2]);
  expect(await failed()).toEqual(["a", "c"]);
  await withinTerminal(store, "", "tasks", "retry", "a", "--yes");
  expect((await withinAt(store, "tasks", "retry", "c")).stderr).toContain("RETRY_REFUSED");
  expect((await withinAt(store, "tasks", "retry", "c", "--yes")).stderr).toContain("warning:");
  expect(await failed()).toEqual([]);
});

test("retry: with a filter, a terminal skips the tasks that have warnings", async () => {
  const { store, failed } = await failedDeploys();
  const { stderr } = await withinTerminal(store, "", "tasks", "retry", "--all");
  expect(stderr).toContain("3 skipped because of warnings");
  await withinAt(store, "tasks", "retry", "--all", "--skip-warnings");
  expect((await withinAt(store, "tasks", "retry", "a", "--skip-warnings")).code).toBe(2);
  expect(await failed()).toEqual(["a", "b", "c"]);
  await withinAt(store, "tasks", "retry", "--all", "--yes");
  expect(await failed()).toEqual([]);
});

/** `a`, `b` and `c` have `atMostOnce`, and `plain` has not. */
async function failedPayouts() {
  const folder = await mkdtemp(join(tmpdir(), "etask-recovery-"));
  const run = (_: null) => Promise.reject(new Error("504 Gateway Timeout"));
  const [store, payout] = [`embedded:${folder}`, defineTask({ name: "payout", run })];
  const app = await createApp({ store, tasks: [payout], logger: false });
  onTestFinished(() => app.close().then(() => rm(folder, { recursive: true })));
  await using worker = app.createWorker();
  await worker.start();
  for (const id of ["a", "b", "c", "plain"]) {
    await (await payout.delay(null, { id, atMostOnce: id !== "plain" })).settle();
  }
  const failed = async () => (await app.tasks.failed()).items.map(({ id }) => id).sort();
  return { store, failed };
}

test("retry: with ids, only a terminal asks about a caution", async () => {
  const { store, failed } = await failedPayouts();
  const dry = await withinAt(store, "tasks", "retry", "a", "--dry-run");
  expect(dry.stdout).toMatch(/caution: +The retry reruns a, which has atMostOnce/);
  const asked = await withinTerminal(store, "\ny\n", "tasks", "retry", "a", "plain", "b");
  expect([asked.code, asked.stderr.match(/\[y\/N\]/g)?.length]).toEqual([1, 2]);
  expect(await failed()).toEqual(["a", "c"]);
  await withinTerminal(store, "", "tasks", "retry", "a", "--json");
  await withinAt(store, "tasks", "retry", "c");
  expect(await failed()).toEqual(["a", "c"]);
  await withinAt(store, "tasks", "retry", "a", "c", "--yes");
  expect(await failed()).toEqual([]);
});

test("retry: with a filter, a terminal asks once about cautions, within --limit", async () => {
  const { store, failed } = await failedPayouts();
  const retry = (typed: string, ...flags: string[]) =>
    withinTerminal(store, typed, "tasks", "retry", "--all", ...flags);
  const refused = await retry("\n");
  expect(refused.stderr).toContain("Retry 3 tasks whose work may be done already? [y/N]");
  expect(refused.stderr).toMatch(/1 retried; 3 skipped because their work.*tasks resolve ID/s);
  expect([refused.code, await failed()]).toEqual([1, ["a", "b", "c"]]);
  expect((await retry("y\n", "--skip-cautions")).stderr).not.toContain("[y/N]");
  const agreed = await retry("y\n", "--limit", "2");
  expect(agreed.stderr).toContain("2 retried; 1 skipped");
  expect([agreed.code, await failed()]).toEqual([1, ["c"]]);
  expect([(await retry("", "--yes")).code, await failed()]).toEqual([1, ["c"]]);
});

test("retry: with a filter, a script skips cautions, also in a dry run", async () => {
  const { store, failed } = await failedPayouts();
  const retry = (...flags: string[]) => withinAt(store, "tasks", "retry", "--all", ...flags);
  const dry = await retry("--dry-run", "--limit", "2");
  expect(dry.stdout).toBe("plain");
  expect(dry.stderr.match(/skipped: /g)).toHaveLength(1);
  const named = /Check each of them: (.*)/.exec(dry.stderr)?.[1];
  expect(named?.split(", ").sort()).toEqual(["a", "b", "c"]);
  const report = JSON.parse((await retry("--skip-cautions", "--json")).stdout);
  expect(report).toMatchObject({ ids: ["plain"], skipped: 3, warned: { length: 3 } });
  expect((await withinAt(store, "tasks", "retry", "a", "--skip-cautions")).code).toBe(2);
  expect([(await retry()).code, (await retry("--skip-warnings")).code]).toEqual([1, 0]);
  expect(await failed()).toEqual(["a", "b", "c"]);
});

test("resolve: the command shows the plan, and the tree shows the author", async () => {
  const { store, failed } = await failedDeploys();
  const args = ["--step", "check", "--result", "7", "--by", "on-call"];
  await withinTerminal(store, "n\n", "tasks", "resolve", "a", ...args);
  const { stderr } = await withinAt(store, "tasks", "resolve", "safe", ...args);
  expect(stderr).toMatch(/keeps: +vm, install, check/);
  expect(await failed()).toEqual(["a", "b", "c"]);
  expect((await withinAt(store, "tasks", "tree", "safe")).stdout).toContain("resolved by on-call");
});

test("retry: --rerun takes the wait that the warning names", async () => {
  const folder = await mkdtemp(join(tmpdir(), "etask-recovery-"));
  const [store, approved] = [`embedded:${folder}`, defineSignal("approved")];
  const order = defineTask({
    name: "order",
    run: async (_: null, ctx) => {
      await ctx.step("quote", () => 100, { undo: () => {} });
      await ctx.waitFor(approved, { as: "the approval" });
      await ctx.step("pay", () => Promise.reject(new Error("The bank is down.")));
    },
  });
  const app = await createApp({ store, tasks: [order], logger: false });
  onTestFinished(() => app.close().then(() => rm(folder, { recursive: true })));
  await app.createWorker().start();
  const task = await order.delay(null, { id: "o" });
  await task.signal(approved);
  await task.settle();
  const plan = async (...flags: string[]) =>
    (await withinAt(store, "tasks", "retry", "o", "--dry-run", ...flags)).stdout;
  expect(await plan()).toContain("pass --rerun 'the approval'.");
  expect(await plan("--rerun", "the approval")).toMatch(/runs again: quote, the approval, pay\s*$/);
});
