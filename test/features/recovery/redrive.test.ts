import { expect, test } from "vitest";
import { z } from "zod";
import type { RetryManyOptions } from "../../../src/broker/retry/retry-many.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { defineHeldTask } from "../../support/tasks.ts";
import { createWorld, type World } from "../../support/world.ts";

/** Fails by an error of the wanted name and code, until it is told to be well. */
function defineFragile() {
  const health = { well: false };
  const task = defineTask({
    name: "fragile",
    retention: "7d",
    run: (input: { error: string; code?: string }) => {
      if (health.well) return input.error;
      throw Object.assign(new Error("broken"), { name: input.error, code: input.code });
    },
  });
  return { task, health };
}

async function keysOf({ store }: World, prefix: string): Promise<string[]> {
  return (await store.range(prefixRange(prefix))).entries.map(({ key }) => key);
}

/** An app with a worker, and tasks that have failed there. */
async function withFailures(world: World, errors: readonly { error: string; code?: string }[]) {
  const { task, health } = defineFragile();
  const app = await world.app([task]);
  const worker = app.createWorker({ queues: ["default", "mail", "other"] });
  await worker.start();
  const handles = [];
  for (const [index, input] of errors.entries()) {
    const queue = index % 2 === 0 ? "default" : "mail";
    handles.push(await task.delay(input, { queue, idPrefix: `n${index}/` }));
  }
  await world.drive(Promise.all(handles.map((handle) => handle.settle())));
  return { app, task, health, handles, ids: handles.map(({ id }) => id), worker };
}

const MIXED = [
  { error: "TimeoutError" },
  { error: "TypeError", code: "E_TYPE" },
  { error: "TimeoutError" },
  { error: "TimeoutError" },
];

test("dead letters: are listed by queue, reason, error, name and prefix, without their tasks", async () => {
  await using world = createWorld();
  const { app, ids } = await withFailures(world, MIXED);
  const idsOf = async (filter: object) =>
    (await app.tasks.failed(filter)).items.map(({ id }) => id);
  expect(await idsOf({})).toEqual([ids[0], ids[2], ids[1], ids[3]]);
  expect(await idsOf({ queue: "mail" })).toEqual([ids[1], ids[3]]);
  expect(await idsOf({ error: "TypeError" })).toEqual([ids[1]]);
  expect(await idsOf({ error: "E_TYPE" })).toEqual([ids[1]]);
  expect(await idsOf({ error: "TimeoutError", queue: "mail" })).toEqual([ids[3]]);
  expect(await idsOf({ prefix: "n2/" })).toEqual([ids[2]]);
  expect(await idsOf({ name: "other" })).toEqual([]);
  expect(await idsOf({ reason: "worker-lost" })).toEqual([]);
  const [first] = (await app.tasks.failed({ reason: "error", limit: 1 })).items;
  expect(first).toEqual({
    id: ids[0],
    name: "fragile",
    queue: "default",
    reason: "error",
    attempt: 1,
    error: { name: "TimeoutError", message: "broken" },
    failedAt: expect.any(Date),
  });
});

test("dead letters: what failed in a span of time is found, and retried alone", async () => {
  await using world = createWorld();
  const { app, task } = await withFailures(world, []);
  const ids: string[] = [];
  for (let n = 0; n < 3; n += 1) {
    const handle = await task.delay({ error: "TimeoutError" }, { id: `f${n}` });
    await world.drive(handle.settle());
    ids.push(handle.id);
    await world.clock.leap(600_000);
  }
  const span = { since: "25m", until: "15m" } as const;
  const { items: letters } = await app.tasks.failed(span);
  expect(letters.map(({ id }) => id)).toEqual(["f1"]);
  expect(await app.tasks.retryMany({ ...span, dryRun: true })).toMatchObject({ ids: ["f1"] });
  const wrong = { since: "5m", until: "1h" } as const;
  await expect(app.tasks.failed(wrong)).rejects.toThrow("since must not be later than until");
  await expect(app.tasks.retryMany({ since: "soon" } as never)).rejects.toThrow(
    "since must be a duration",
  );
});

test("dead letters: pages join without gap", async () => {
  await using world = createWorld();
  const { app, ids } = await withFailures(world, MIXED);
  const seen: string[] = [];
  let cursor: string | undefined;
  do {
    const page = await app.tasks.failed({ limit: 1, ...(cursor && { cursor }) });
    seen.push(...page.items.map(({ id }) => id));
    cursor = page.cursor;
  } while (cursor !== undefined);
  expect(seen).toEqual([ids[0], ids[2], ids[1], ids[3]]);
  const strange = app.tasks.failed({ queue: "mail", cursor: "failed/other/x" });
  await expect(strange).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
});

test("retry: a failed task runs as a new generation with fresh attempts and its past kept", async () => {
  await using world = createWorld();
  const fails = { left: 3 };
  const task = defineTask({
    name: "twice",
    retry: { attempts: 2, delay: 0 },
    run: () => {
      fails.left -= 1;
      if (fails.left >= 0) throw new Error("broken");
      return "well";
    },
  });
  const app = await world.app([task]);
  await app.createWorker().start();
  const { id } = await task.delay();
  await world.drive(app.tasks.handle(id).settle());
  expect(await app.backend.get(id)).toMatchObject({ state: "failed", attempt: 2 });
  const receipt = await app.tasks.retry(id);
  expect(receipt).toMatchObject({ id, generation: 2 });
  expect(await world.drive(app.tasks.handle(id).result())).toBe("well");
  const view = await app.backend.get(id);
  expect(view).toMatchObject({ state: "succeeded", attempt: 4, generation: 2, error: undefined });
  const outcomes = view?.attempts.map(({ attempt, outcome }) => [attempt, outcome]);
  expect(outcomes).toEqual([
    [1, "failed"],
    [2, "failed"],
    [3, "failed"],
    [4, "succeeded"],
  ]);
  expect(await keysOf(world, "failed/")).toEqual([]);
});

test("retry: however the task ended, and with another input, queue, priority and time", async () => {
  await using world = createWorld();
  const echo = defineTask({ name: "echo", run: (input: string) => input });
  const app = await world.app([echo]);
  await app.createWorker({ queues: ["default", "other"] }).start();
  const done = await echo.delay("a");
  expect(await world.drive(done.result())).toBe("a");
  await app.tasks.retry(done.id, { input: "b", queue: "other", priority: 9, in: "1m" });
  expect(await app.backend.get(done.id)).toMatchObject({
    state: "scheduled",
    queue: "other",
    priority: 9,
    input: "b",
    result: undefined,
  });
  expect(await world.drive(app.tasks.handle(done.id).result())).toBe("b");

  const cancelled = await echo.delay("c", { in: "1h" });
  await app.tasks.cancel(cancelled.id);
  await app.tasks.retry(cancelled.id, { in: 0 });
  expect(await world.drive(app.tasks.handle(cancelled.id).result())).toBe("c");

  const expired = await echo.delay("d", { queue: "nobody", expiresIn: "2s" });
  await world.until(async () => (await app.backend.get(expired.id))?.state === "expired");
  await app.tasks.retry(expired.id, { queue: "default" });
  expect(await world.drive(app.tasks.handle(expired.id).result())).toBe("d");
});

test("retry: the total timeout begins again, the time to be started is gone", async () => {
  await using world = createWorld();
  const { task } = defineFragile();
  const app = await world.app([task]);
  const options = { totalTimeout: "1h", expiresIn: "1h" };
  const { id } = await task.delay({ error: "E" }, options);
  await app.tasks.cancel(id);
  await world.clock.leap(7_200_000);
  const now = world.clock.now();
  await app.tasks.retry(id, { in: "10m" });
  const view = await app.backend.get(id);
  expect(view?.expiresAt).toBeUndefined();
  expect(view?.deadlineAt).toEqual(new Date(now + 4_200_000));
});

test("retry: whoever waits sees the next end, not the old one", async () => {
  await using world = createWorld();
  const { app, health, ids } = await withFailures(world, [{ error: "E" }]);
  const old = (await world.app()).tasks.handle(ids[0] ?? "");
  await expect(old.result()).rejects.toMatchObject({ code: "TASK_FAILED" });
  health.well = true;
  const next = await old.retry();
  expect(next.revision).toBeGreaterThan(0);
  const results = Promise.all([next.result(), old.result(), app.tasks.handle(next.id).result()]);
  expect(await world.drive(results)).toEqual(["E", "E", "E"]);
});

test("retry: of two at once one makes the new generation", async () => {
  await using world = createWorld();
  const { app, ids, worker } = await withFailures(world, [{ error: "E" }]);
  await world.drive(worker.stop());
  const other = await world.app();
  const outcomes = await Promise.allSettled(
    [app, other].map(({ tasks }) => tasks.retry(ids[0] ?? "")),
  );
  const codes = outcomes.map((each) =>
    each.status === "fulfilled" ? "retried" : (each.reason as { code: string }).code,
  );
  expect(codes.sort()).toEqual(["TASK_NOT_ENDED", "retried"]);
  expect(await keysOf(world, "ready/")).toHaveLength(1);
});

test("retry: what is not allowed is refused, and the store is unchanged", async () => {
  await using world = createWorld();
  const held = defineHeldTask("held");
  const sum = defineTask({ name: "sum", input: z.array(z.number()), run: () => 0 });
  const app = await world.app([held.task, sum], { beat: false });
  await app.createWorker().start();
  const running = await held.task.delay();
  await world.until(() => held.running() === 1);
  const waiting = await held.task.delay(undefined, { queue: "nobody" });
  const ended = await sum.delay([1], { queue: "nobody" });
  await app.tasks.cancel(ended.id);
  await world.clock.settle();
  const { revision } = world.storage;
  for (const { id } of [running, waiting]) {
    await expect(app.tasks.retry(id)).rejects.toMatchObject({ code: "TASK_NOT_ENDED" });
  }
  await expect(app.tasks.retry("nobody")).rejects.toMatchObject({ code: "TASK_NOT_FOUND" });
  const refused = [
    [{ input: ["a"] }, "INVALID_INPUT"],
    [{ queue: "a/b" }, "INVALID_OPTIONS"],
    [{ priority: 10 }, "INVALID_OPTIONS"],
    [{ in: "1m", at: new Date() }, "INVALID_OPTIONS"],
    [{ in: -1 }, "INVALID_OPTIONS"],
    [{ attempts: 3 } as object, "INVALID_OPTIONS"],
  ] as const;
  for (const [options, code] of refused) {
    await expect(app.tasks.retry(ended.id, options)).rejects.toMatchObject({ code });
  }
  expect(world.storage.revision).toBe(revision);
});

test("retryMany: retries what fits, once each, and says what was skipped", async () => {
  await using world = createWorld();
  const { app, health, ids } = await withFailures(world, MIXED);
  const dry = await app.tasks.retryMany({ error: "TimeoutError", dryRun: true });
  expect(dry).toEqual({
    retried: 3,
    skipped: 0,
    ids: [ids[0], ids[2], ids[3]],
    more: false,
    warned: [],
  });
  expect(await keysOf(world, "failed/")).toHaveLength(4);
  health.well = true;
  const first = await app.tasks.retryMany({ error: "TimeoutError", limit: 2 });
  const cursor = expect.stringMatching(/^\d+\/failed\//);
  expect(first).toEqual({
    retried: 2,
    skipped: 0,
    ids: [ids[0], ids[2]],
    more: true,
    cursor,
    warned: [],
  });
  const rest = await app.tasks.retryMany({ change: { queue: "other", input: { error: "new" } } });
  expect(rest.ids).toEqual([ids[1], ids[3]]);
  const results = await world.drive(Promise.all(ids.map((id) => app.tasks.handle(id).result())));
  expect(results).toEqual(["TimeoutError", "new", "TimeoutError", "new"]);
  expect(await keysOf(world, "failed/")).toEqual([]);
});

test("retryMany: goes on behind its cursor, and leaves alone what has failed again", async () => {
  await using world = createWorld();
  const errors = Array.from({ length: 5 }, () => ({ error: "E" }));
  const { app, ids } = await withFailures(world, errors);
  const retry = (options: RetryManyOptions) => world.drive(app.tasks.retryMany(options));
  const seen: string[] = [];
  let cursor: string | undefined;
  do {
    const report = await retry({ limit: 2, ...(cursor && { cursor }) });
    for (const id of report.ids) await world.drive(app.tasks.handle(id).settle());
    seen.push(...report.ids);
    cursor = report.cursor;
  } while (cursor !== undefined);
  expect(seen.toSorted()).toEqual(ids.toSorted());
  expect((await retry({ dryRun: true })).retried).toBe(5);
  for (const wrong of ["x", "12", "7/task/a", `${ids[0]}`]) {
    await expect(retry({ cursor: wrong })).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  }
});

test("retryMany: any number of calls at once retry each task once, also while they fail again", {
  tags: "long",
}, async () => {
  await using world = createWorld();
  const errors = Array.from({ length: 40 }, () => ({ error: "E" }));
  const { app, ids } = await withFailures(world, errors);
  const others = await Promise.all([world.app(), world.app()]);
  const calls = [app, ...others].map(({ tasks }) => tasks.retryMany());
  const reports = await world.drive(Promise.all(calls));
  const retried = reports.reduce((sum, report) => sum + report.retried, 0);
  await world.drive(Promise.all(ids.map((id) => app.tasks.handle(id).settle())));
  let generations = 0;
  for (const id of ids) generations += ((await app.backend.get(id))?.generation ?? 0) - 1;
  expect(retried).toBeGreaterThanOrEqual(40);
  expect(generations).toBe(retried);
  for (const report of reports) expect(new Set(report.ids).size).toBe(report.ids.length);
});

test("retryMany: with state those that ended like this, steps with the task they belong to", async () => {
  await using world = createWorld();
  const { app, task, health } = await withFailures(world, [{ error: "TypeError" }]);
  const flow = defineTask({
    name: "flow",
    run: (_: unknown, ctx) => ctx.run(task, { error: "x" }),
  });
  const parent = await (await world.app([flow, task])).tasks.enqueue("flow", 1, { id: "flow" });
  await (await world.app([flow, task])).createWorker().start();
  await world.drive(parent.settle());
  const late = await task.delay({ error: "late" }, { id: "late", in: "1h", expiresIn: "2h" });
  const off = await task.delay({ error: "off" }, { id: "off", in: "1h" });
  await off.cancel();
  const listed = await app.tasks.list({ state: "failed" });
  expect(listed.items.map(({ id }) => id)).toContain("flow/fragile");
  const dry = { dryRun: true, state: ["failed", "cancelled"] } as const;
  const both = await app.tasks.retryMany(dry);
  expect(both).toMatchObject({ retried: 3, skipped: 0, more: false });
  expect(both.ids).toEqual(expect.arrayContaining(["flow", "off"]));
  expect((await app.tasks.retryMany({ ...dry, until: "1s" })).ids).not.toContain("off");
  health.well = true;
  const change = { queue: "other", in: 0 };
  const report = await app.tasks.retryMany({ state: "cancelled", change });
  expect(report).toEqual({ retried: 1, skipped: 0, ids: ["off"], more: false, warned: [] });
  expect(await world.drive(off.result())).toBe("off");
  expect(await app.tasks.get("off")).toMatchObject({ queue: "other", generation: 2 });
  expect(await late.state()).toMatchObject({ state: "scheduled", generation: 1 });
  for (const state of ["pending", []]) {
    const refused = app.tasks.retryMany({ state } as never);
    await expect(refused).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  }
  await expect(app.tasks.retryMany(null as never)).rejects.toThrow("an object of options");
});
