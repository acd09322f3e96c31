import { expect, expectTypeOf, test } from "vitest";
import type { TaskContext } from "../../../src/task/define/context.ts";
import { again, snooze } from "../../../src/task/define/outcome.ts";
import { defineSignal } from "../../../src/task/define/signal.ts";
import type { StepContext, StepOptions, UndoContext } from "../../../src/task/define/steps.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";
import { runHandler } from "../../../src/testing/run-handler.ts";
import { dropSessions } from "../../support/sessions.ts";
import { createWorld } from "../../support/world.ts";

const go = defineSignal("go");

/** A world with the workflow `flow`, which is started as task `f`. `did` lists all effects. */
async function started(
  run: (ctx: TaskContext, tools: Tools) => Promise<unknown>,
  options: object = {},
) {
  const world = createWorld();
  const did: string[] = [];
  const book = (ctx: TaskContext, name: string, more: object = {}) =>
    ctx.step(name, () => did.push(name) && `${name}!`, {
      undo: (result) => void did.push(`undo ${result}`),
      ...more,
    });
  const tools = {
    did,
    book,
    sleep: (ms: number, signal?: AbortSignal) => world.clock.sleep(ms, signal),
  };
  const job = defineTask({
    name: "job",
    run: async (ms: number, ctx) => {
      await world.clock.sleep(Math.abs(ms), ms < 0 ? undefined : ctx.signal);
      did.push(`job ${ms}`);
      return ms;
    },
  });
  const inner = defineTask({
    name: "inner",
    run: async (_: unknown, ctx) => [await book(ctx, "inner"), await ctx.waitFor(go)],
  });
  const all = { ...tools, job, inner };
  const flow = defineTask({ name: "flow", ...options, run: (_: undefined, ctx) => run(ctx, all) });
  const app = await world.app([flow, job, inner]);
  const worker = app.createWorker({ concurrency: 5 });
  await worker.start();
  const task = await flow.delay(undefined, { id: "f" });
  const end = () => world.drive(task.settle());
  const asleep = () => world.until(async () => (await task.state()).asleep === true);
  const tree = async () => (await app.tasks.tree("f"))?.steps.map((s) => `${s.name} ${s.state}`);
  const why = async () => (await app.tasks.why("f")).reasons.map(({ text }) => text).join("\n");
  const close = { [Symbol.asyncDispose]: () => world[Symbol.asyncDispose]() };
  return { world, app, worker, flow, task, did, end, asleep, tree, why, ...close };
}

interface Tools {
  readonly did: string[];
  /** A step that notes its name, and whose undo notes that, too. */
  book(ctx: TaskContext, name: string, options?: StepOptions): Promise<unknown>;
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  /** Takes so many milliseconds. If they are negative, it ignores a cancel. */
  readonly job: BaseTask<number, number>;
  readonly inner: BaseTask<void, unknown>;
}

const fail = (message: string) => () => Promise.reject(new Error(message));

test("undo: a failure undoes functions and tasks in reverse order, and a retry runs them anew", async () => {
  const ids: string[] = [];
  let isBroken = true;
  await using t = await started(async (ctx, { book, did, job }) => {
    await book(ctx, "room");
    await ctx.step("note", () => void did.push("note"));
    await ctx.run(job, 5, { undo: (ms) => void did.push(`undo job ${ms}`) });
    await ctx.step("card", ({ id }) => ids.push(id), { undo: () => void did.push("undo card") });
    return ctx.step("ship", () => (isBroken ? fail("no van")() : "shipped"));
  });
  expect(await t.end()).toMatchObject({ state: "failed", error: { code: "STEP_FAILED" } });
  expect(t.did.splice(0)).toEqual([
    "room",
    "note",
    "job 5",
    "undo card",
    "undo job 5",
    "undo room!",
  ]);
  expect((await t.tree())?.slice(-3)).toEqual(
    ["card", "job", "room"].map((name) => `undo of ${name} done`),
  );
  expect(await t.why()).toContain("Undone: card, job, room");
  isBroken = false;
  await t.task.retry({ force: true });
  expect(await t.end()).toEqual({ state: "succeeded", result: "shipped" });
  expect(t.did).toEqual(["room", "job 5"]);
  expect(new Set(ids).size).toBe(2);
  expect((await t.tree())?.join()).not.toContain("undo");
});

test("undo: a cancel ends the task only after the undo, and a second one changes nothing", async () => {
  await using t = await started(async (ctx, { book, did, sleep }) => {
    await book(ctx, "room", { undo: () => sleep(5_000).then(() => did.push("freed")) });
    await ctx.waitFor(go).catch(() => did.push("caught"));
  });
  await t.asleep();
  expect(await t.task.cancel({ reason: "no show" })).toMatchObject({ outcome: "requested" });
  await t.world.clock.advance(1_000);
  expect(await t.task.state()).toMatchObject({ state: "running", undoing: true });
  expect(await t.why()).toContain("ends once its steps are undone. Not undone yet: room");
  expect(await t.task.cancel()).toMatchObject({ outcome: "already-requested" });
  expect(await t.end()).toEqual({ state: "cancelled" });
  expect(t.did).toEqual(["room", "freed"]);
  expect((await t.task.state()).cancel).toMatchObject({ reason: "no show" });
});

test.each(["2s", "1m"])(
  "undo: totalTimeout %s undoes, for longer than itself",
  { tags: "long" },
  async (totalTimeout) => {
    let tries = 0;
    await using t = await started(
      async (ctx, { book }) => {
        const undo = () => (++tries < 3 ? fail("busy")() : undefined);
        await book(ctx, "room", { undo, undoRetry: { attempts: 3, delay: "5m" } });
        await ctx.waitFor(go);
      },
      { totalTimeout },
    );
    expect(await t.end()).toMatchObject({ state: "failed", error: { code: "ATTEMPT_TIMEOUT" } });
    expect(tries).toBe(3);
  },
);

test.each([0, 3_000])(
  "undo: totalTimeout takes no try from the undo of a loser that fails after %i ms",
  { tags: "long" },
  async (ms) => {
    let tries = 0;
    await using t = await started(
      async (ctx, { book, sleep }) => {
        const undo = async () => (++tries < 3 ? sleep(ms).then(fail("busy")) : undefined);
        await ctx.race({
          room: () =>
            book(ctx, "room", { undo, undoRetry: { attempts: 3, delay: "5m" } }).then(() =>
              ctx.waitFor(go),
            ),
          late: () => ctx.sleep("late", 100),
        });
      },
      { totalTimeout: "2s" },
    );
    expect(await t.end()).toMatchObject({ state: "failed", error: { code: "ATTEMPT_TIMEOUT" } });
    expect(tries).toBe(3);
  },
);

test.each([
  ["again()", () => again(undefined)],
  ["snooze()", () => snooze("1m")],
])("undo: after a cancel, %s leaves a running step time to end", async (_, directive) => {
  await using t = await started(async (ctx, { did, sleep }) => {
    const takes = (name: string, ms: number) =>
      ctx.step(name, () => sleep(ms).then(() => did.push(name) && `${name}!`), {
        undo: (result) => void did.push(`undo ${result}`),
      });
    await Promise.race([takes("fast", 500), takes("slow", 1_500)]);
    return directive();
  });
  await t.world.clock.advance(100);
  await t.task.cancel();
  expect(await t.end()).toEqual({ state: "cancelled" });
  expect(t.did.slice(0, 2)).toEqual(["fast", "slow"]);
  expect(t.did.slice(2).sort()).toEqual(["undo fast!", "undo slow!"]);
});

test("undo: a try of a loser's undo that fails after a cancel counts", async () => {
  const tries: number[] = [];
  await using t = await started(async (ctx, { book, sleep }) => {
    const undo = (_: unknown, { attempt }: UndoContext) =>
      sleep(tries.push(attempt) * 2_000).then(fail("busy"));
    const undoRetry = { attempts: 2, delay: "1m" };
    await ctx.race({
      room: () => book(ctx, "room", { undo, undoRetry }).then(() => ctx.waitFor(go)),
      late: () => ctx.sleep("late", 100),
    });
  });
  await t.world.until(() => tries.length > 0);
  await t.task.cancel();
  expect(await t.end()).toMatchObject({ state: "failed", error: { code: "UNDO_FAILED" } });
  expect(tries).toEqual([1, 2]);
});

test("undo: no catch sees that the undo of a loser has failed after a cancel", async () => {
  await using t = await started(async (ctx, { book, did, sleep }) => {
    const undo = () => sleep(5_000).then(fail("no refund"));
    await book(ctx, "room");
    const race = ctx.race({
      slow: () => book(ctx, "card", { undo }).then(() => ctx.waitFor(go)),
      quick: () => ctx.sleep("pause", "1s"),
    });
    await race.catch(() => did.push("caught"));
  });
  await t.world.clock.advance(2_000);
  await t.task.cancel();
  expect(await t.end()).toMatchObject({ error: { code: "UNDO_FAILED" } });
  expect(t.did).toEqual(["room", "card", "undo room!"]);
});

test("undo: one that fails is loud, the others run, and a retry resumes it", async () => {
  let isBroken = true;
  await using t = await started(async (ctx, { book, did }) => {
    await book(ctx, "room");
    await book(ctx, "card", { undo: () => (isBroken ? fail("bank down")() : did.push("refund")) });
    await ctx.waitFor(go);
  });
  await t.asleep();
  await t.task.cancel();
  const error = { code: "UNDO_FAILED", message: expect.stringContaining("could not undo card") };
  expect(await t.end()).toMatchObject({ state: "failed", error });
  expect(await t.why()).toContain("Undone: room. Could not be undone: card");
  expect(await t.why()).toContain("A retry completes the undos");
  expect((await t.app.tasks.failed()).items).toHaveLength(1);
  isBroken = false;
  await t.task.retry();
  expect(await t.end()).toEqual({ state: "cancelled" });
  expect(t.did).toEqual(["room", "card", "undo room!", "refund"]);
});

test("undo: work that ends after the failure is undone, and work that is cut off is reported", async () => {
  await using t = await started(async (ctx, { did, sleep, job }) => {
    const undo = (name: string) => ({ undo: () => void did.push(`undo ${name}`) });
    await Promise.all([
      ctx.step("late", () => sleep(2_000), undo("late")),
      ctx.step("cut", ({ signal }) => sleep(60_000, signal), undo("cut")),
      ctx.run(job, -4_000, undo("job")),
      ctx.step("bad", () => sleep(100).then(fail("no")), undo("bad")),
    ]);
  });
  expect(await t.end()).toMatchObject({ state: "failed", error: { code: "STEP_FAILED" } });
  expect(t.did).toEqual(["job -4000", "undo job", "undo late"]);
  expect(await t.why()).toContain("so check manually: cut");
  expect(await t.tree()).toContain("undo of cut failed");
});

test("undo: a child workflow undoes its steps before its parent does", async () => {
  await using t = await started(async (ctx, { book, inner }) => {
    await book(ctx, "outer");
    await ctx.run(inner);
  });
  await t.asleep();
  await t.task.cancel();
  expect(await t.end()).toEqual({ state: "cancelled" });
  expect(t.did).toEqual(["outer", "inner", "undo inner!", "undo outer!"]);
});

test.each(["cancel", "race"])(
  "undo: a child's failed undo is a dead letter after a %s",
  { tags: "long" },
  async (cause) => {
    await using world = createWorld();
    const undone: string[] = [];
    let isBroken = true;
    const child = defineTask({
      name: "child",
      run: async (_: undefined, ctx) => {
        await ctx.step("pay", () => 1, {
          undo: () => (isBroken ? fail("bank down")() : undone.push("pay")),
        });
        await ctx.waitFor(go);
      },
    });
    const parent = defineTask({
      name: "parent",
      run: async (_: undefined, ctx) => {
        await ctx.step("room", () => 1, { undo: () => undone.push("room") });
        await ctx.race({
          child: () => ctx.run(child, undefined),
          late: () => ctx.sleep("wait", "1m"),
        });
      },
    });
    const app = await world.app([parent, child]);
    await app.createWorker().start();
    const task = await parent.delay(undefined, { id: "p" });
    await world.clock.advance(10_000);
    if (cause === "cancel") await task.cancel();
    const end = await world.drive(task.settle());
    const message = expect.stringMatching(/pay \(bank down\).*etask tasks retry p\/child$/);
    expect(end).toMatchObject(cause === "cancel" ? { error: { message } } : { state: "succeeded" });
    await world.drive(app.tasks.handle("p/child").settle());
    expect((await app.tasks.failed()).items.map(({ id }) => id)).toContain("p/child");
    await expect(app.tasks.retry("p/child", { from: "pay" })).rejects.toThrow("that comes first");
    if (cause === "race") await world.drive(app.tasks.remove("p"));
    else {
      isBroken = false;
      await app.tasks.retryMany();
      await world.clock.advance(10_000);
      expect([(await task.state()).state, undone]).toEqual(["cancelled", ["room", "pay"]]);
    }
    expect((await world.store.range({ start: "failed/", end: "failed0" }, {})).entries).toEqual([]);
  },
);

test("undo: a step that a deploy has put in front of it is named, and ctx.since repairs that", async () => {
  let version = 1;
  await using t = await started(async (ctx, { book }) => {
    if (version === 2 || (version === 3 && ctx.since("check"))) await ctx.step("check", () => 1);
    await book(ctx, "room");
    await ctx.waitFor(go);
  });
  await t.asleep();
  version = 2;
  await t.task.cancel();
  await t.world.clock.advance("10s");
  const message = expect.stringMatching(/waits for the step "check",.* ctx\.since/);
  expect(await t.task.state()).toMatchObject({ error: { code: "REPLAY_DIVERGED", message } });
  version = 3;
  await t.task.retry();
  expect([await t.end(), t.did]).toEqual([{ state: "cancelled" }, ["room", "undo room!"]]);
});

test("undo: a race undoes its loser before it settles, once", async () => {
  await using t = await started(async (ctx, { book, did, job }) => {
    const undo = () => void did.push("undo job");
    const { name } = await ctx.race({
      slow: async () => [await book(ctx, "a"), await ctx.run(job, -2_000, { undo })],
      quick: async () => [await book(ctx, "b"), await ctx.sleep("wait", "1s")],
    });
    await ctx.step("after", () => void did.push(name));
    await ctx.sleep("rest", "1m");
    throw new Error("late failure");
  });
  expect(await t.end()).toMatchObject({ state: "failed", error: { message: "late failure" } });
  expect(t.did).toEqual(["a", "b", "job -2000", "undo job", "undo a!", "quick", "undo b!"]);
});

test.each(["cancel", "failure"])("undo: a %s does not stop that of a race's loser", async (end) => {
  await using t = await started(async (ctx, { book, did, sleep }) => {
    const undo = async (_: unknown, { signal }: { signal: AbortSignal }) => {
      did.push("undo begins");
      await sleep(3_000, signal);
      did.push("undo ends");
    };
    const race = ctx.race({
      slow: async () => [await book(ctx, "a", { undo }), await ctx.waitFor(go)],
      quick: () => ctx.sleep("wait", "1s"),
    });
    await Promise.all([race, ctx.sleep("rest", "2s").then(fail("late failure"))]);
  });
  await t.world.until(() => t.did.length === 2);
  if (end === "cancel") await t.task.cancel();
  expect((await t.end()).state).toBe(end === "cancel" ? "cancelled" : "failed");
  expect(t.did).toEqual(["a", "undo begins", "undo ends"]);
});

test("undo: a failure that has won a race counts as handled after the losers' undos", async () => {
  await using t = await started(async (ctx, { book, did }) => {
    const card = () => Promise.resolve(did.push("card")).then(fail("declined"));
    await ctx
      .race({
        hold: async () => [await book(ctx, "a"), await ctx.waitFor(go)],
        pay: async () => [await ctx.sleep("wait", "1s"), await ctx.step("card", card)],
      })
      .catch(() => ctx.step("wallet", () => void did.push("wallet")));
    await ctx.step("ship", fail("no van"));
  });
  await t.end();
  await t.task.retry();
  await t.end();
  expect(t.did).toEqual(["a", "card", "undo a!", "wallet"]);
});

test("undo: other steps stop, and so can the worker, while a failure awaits a result", async () => {
  await using t = await started(async (ctx, { did, job, sleep }) => {
    const undo = () => void did.push("undo slow");
    const slow = ctx.step("slow", () => sleep(5_000), { undo });
    await Promise.all([slow, ctx.run(job, 3_000), ctx.sleep("wait", "1s").then(fail("early"))]);
  });
  await t.world.clock.advance(4_000);
  await t.world.drive(t.worker.stop());
  await t.app.createWorker().start();
  expect((await t.end()).state).toBe("failed");
  expect(t.did).toEqual(["undo slow"]);
});

test("undo: a retry reaches the undos after a race whose own undo has failed", async () => {
  let isBroken = true;
  await using t = await started(async (ctx, { book, did }) => {
    const flaky = (name: string) =>
      book(ctx, name, { undo: () => (isBroken ? fail("down")() : did.push(`undo ${name}`)) });
    const slow = async () => [await flaky("a"), await ctx.waitFor(go)];
    const code = await ctx
      .race({ slow, quick: () => ctx.sleep("wait", "1s") })
      .catch((e) => e.code);
    await flaky(code);
    throw new Error("no");
  });
  expect(await t.end()).toMatchObject({ error: { code: "UNDO_FAILED" } });
  isBroken = false;
  await t.task.retry();
  expect(await t.end()).toMatchObject({ error: { message: "no" } });
  expect(t.did).toEqual(["a", "UNDO_FAILED", "undo UNDO_FAILED", "undo a"]);
});

test("undo: it continues on another worker after a crash", async () => {
  await using t = await started(async (ctx, { book, did, sleep }) => {
    await book(ctx, "a");
    const undo = (_: unknown, { signal }: { signal: AbortSignal }) =>
      sleep(5_000, signal).then(() => did.push("undo b"));
    await book(ctx, "b", { undo });
    await book(ctx, "c");
    throw new Error("no");
  });
  await t.world.until(() => t.did.includes("undo c!"));
  await t.world.drive(dropSessions(t.world, t.worker.id));
  expect(await t.end()).toMatchObject({ state: "failed", error: { message: "no" } });
  expect(t.did).toEqual(["a", "b", "c", "undo c!", "undo b", "undo a!"]);
});

test("undo: an undo that requests a step, or that the code has lost, names the fix", async () => {
  let isDeployed = false;
  await using t = await started(async (ctx, { book }) => {
    await book(ctx, "nested", { undo: () => ctx.step("refund", () => 1) });
    if (!isDeployed) await book(ctx, "removed");
    await ctx.waitFor(go);
  });
  await t.asleep();
  isDeployed = true;
  await t.task.cancel();
  expect(await t.end()).toMatchObject({ error: { code: "UNDO_FAILED" } });
  const errors = (await t.app.tasks.tree("f"))?.steps.flatMap(({ error }) => error?.message ?? []);
  expect(errors).toEqual([
    expect.stringContaining("no longer gets to it with an undo. Deploy code that does"),
    expect.stringContaining("an undo cannot have steps. Do the work in the undo function"),
  ]);
});

test("undo: a task with one is stored where older versions do not look", async () => {
  await using t = await started(
    async (ctx, { book, job }) => {
      await ctx.step("plain", () => 1);
      // The first undo moves the attempt's fence while the map starts its tasks.
      await Promise.all([ctx.map(job, [1, 2, 3]), book(ctx, "room")]);
      await ctx.waitFor(go);
    },
    { totalTimeout: "1h" },
  );
  await t.asleep();
  expect((await t.task.state()).attempts.filter(({ outcome }) => outcome === "failed")).toEqual([]);
  const { entries } = await t.world.store.range({ start: "d", end: "e" }, { limit: 100 });
  expect(entries.map(({ key }) => key.split("/").at(-1))).toEqual(["-f", "-f"]);
  expect(String(Buffer.from((await t.world.store.get("task/f#state"))?.value ?? []))).toMatch(
    '"v":4',
  );
});

test("undo: runHandler undoes, also steps whose results are given", async () => {
  const undone: unknown[] = [];
  const undo = (result: unknown) => void undone.push(result);
  const other = defineTask({ name: "other", run: () => "real" });
  const flow = defineTask({
    name: "flow",
    run: async (_: undefined, ctx) => {
      await ctx.step("own", () => "own", { undo });
      await ctx.run(other, undefined, { undo });
      throw new Error("no");
    },
  });
  await expect(runHandler(flow, undefined, { steps: { other: "given" } })).rejects.toThrow("no");
  expect(undone).toEqual(["given", "own"]);
});

test.each(["failure", "cancel"])("undo: it sees the handler as it was at the %s", async (end) => {
  await using t = await started(async (ctx, { did, job }) => {
    const seen: unknown[] = [];
    const undo = () => void did.push(`${room} ${seen} at priority ${ctx.priority}`);
    const room: string = await ctx.step("room", () => "room 7", { undo });
    seen.push(await ctx.step("charge", () => "paid"));
    const last = end === "cancel" ? ctx.run(job, 60_000) : ctx.step("ship", fail("no van"));
    await last.catch((error) => {
      seen.push(error.code);
      throw error;
    });
  });
  if (end === "cancel") await t.asleep().then(() => t.task.cancel());
  await t.end();
  expect(t.did).toEqual([`room 7 paid${end === "cancel" ? "" : ",STEP_FAILED"} at priority 5`]);
});

test("undo: it sees a result that came after the failure, and nothing new starts", async () => {
  await using t = await started(async (ctx, { did, job, book }) => {
    const slow = async () => {
      const ms: number = await ctx.run(job, -3_000, { undo: () => void did.push(`undo ${ms}`) });
      await book(ctx, "next");
    };
    await Promise.all([slow(), ctx.sleep("wait", "1s").then(fail("early"))]);
  });
  expect(await t.end()).toMatchObject({ error: { message: "early" } });
  expect(t.did).toEqual(["job -3000", "undo -3000"]);
});

test("undo: it does not wait for code after the last step", async () => {
  await using t = await started(async (ctx, { book }) => {
    await book(ctx, "room");
    await new Promise((_, reject) => ctx.signal.addEventListener("abort", reject));
  });
  await t.world.clock.advance(1_000);
  await t.task.cancel();
  expect([await t.end(), t.did]).toEqual([{ state: "cancelled" }, ["room", "undo room!"]]);
});

test.each(["failure", "cancel", "crash", "race"])(
  "undoIfUnsure: it gets the ids of steps without a result after a %s",
  { tags: "long" },
  async (end) => {
    const ids: string[] = [];
    const undone: unknown[] = [];
    await using t = await started(async (ctx, { sleep, job }) => {
      const undo = (result: unknown, { id, stepId }: UndoContext) =>
        void undone.push([result, stepId, id === stepId]);
      const pay = ({ id, signal }: StepContext) => {
        ids.push(id);
        return sleep(4_000, signal).then(fail("no answer"));
      };
      const work = () =>
        Promise.all([
          ctx.step("pay", pay, { undo, undoIfUnsure: true }),
          ctx.run(job, 60_000, { undo, undoIfUnsure: true }),
          ctx.run(job, 1, { as: "never begins", queue: "idle", undo, undoIfUnsure: true }),
        ]);
      await (end === "race" ? ctx.race({ work, late: () => ctx.sleep("wait", "2s") }) : work());
    });
    await t.world.clock.advance(1_000);
    if (end === "crash") await t.world.drive(dropSessions(t.world, t.worker.id));
    if (end === "crash" || end === "cancel") await t.task.cancel();
    await t.end();
    expect(undone).toEqual([
      [undefined, "f/job", false],
      [undefined, ids[0], false],
    ]);
    expect(await t.why()).not.toContain("check manually");
  },
);

test("undoIfUnsure: a retry charges again under a new id", async () => {
  const ids: string[] = [];
  const charged = new Set<string>();
  await using t = await started(async (ctx) => {
    const pay = async ({ id }: StepContext) => {
      charged.add(id);
      return ids.push(id) === 1 ? fail("no answer")() : "receipt";
    };
    await ctx.step("pay", pay, {
      undoIfUnsure: true,
      undo: (receipt, { stepId }) => {
        expectTypeOf(receipt).toEqualTypeOf<string | undefined>();
        charged.delete(stepId);
      },
    });
    await ctx.step("ship", () => 1, { undo: (van) => expectTypeOf(van).toEqualTypeOf<number>() });
  });
  expect([(await t.end()).state, charged.size]).toEqual(["failed", 0]);
  await t.task.retry();
  expect([(await t.end()).state, charged.size, new Set(ids).size]).toEqual(["succeeded", 1, 2]);
});

test("undoIfUnsure: code that has lost the option is not called without a result", async () => {
  let options: object = { undoIfUnsure: true };
  await using t = await started(async (ctx, { did }) => {
    const undo = () => void did.push("undo");
    await ctx.step("pay", fail("no answer"), { undo, ...options }).catch(() => ctx.waitFor(go));
  });
  await t.asleep();
  options = {};
  await t.task.cancel();
  const message = expect.stringContaining("no longer gets to it with undoIfUnsure");
  expect(await t.end()).toMatchObject({ error: { code: "UNDO_FAILED", message } });
  options = { undoIfUnsure: true };
  await t.task.retry();
  expect([await t.end(), t.did]).toEqual([{ state: "cancelled" }, ["undo"]]);
});

test.each([
  [{ undoIfUnsure: true }, "undoIfUnsure needs undo"],
  [{ undoIfUnsure: "yes", undo: () => {} }, "undoIfUnsure must be true or false"],
])("undoIfUnsure: %o is refused", async (options: object, message) => {
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) => ctx.step("pay", () => 1, options),
  });
  await expect(runHandler(flow, undefined)).rejects.toThrow(message);
});

test("undoIfUnsure: runHandler undoes a step whose failure is given", async () => {
  const undone: string[] = [];
  const pay = defineTask({ name: "pay", run: () => "real" });
  const flow = defineTask({
    name: "flow",
    run: (_: undefined, ctx) =>
      ctx.run(pay, undefined, { undoIfUnsure: true, undo: (_, { stepId }) => undone.push(stepId) }),
  });
  await expect(runHandler(flow, undefined, { steps: { pay: fail("down") } })).rejects.toThrow(
    "down",
  );
  expect(undone).toEqual(["test/pay"]);
});

test.each(["cancel", "failure", "race"])(
  "undo: a child that returns after its parent's %s undoes itself",
  { tags: "long" },
  async (end) => {
    await using world = createWorld();
    const undone: unknown[] = [];
    const undo = (what: unknown) => void undone.push(what);
    const hotel = defineTask({
      name: "hotel",
      run: (_: undefined, ctx) =>
        ctx.step("book", () => world.clock.sleep(5_000).then(() => "room"), { undo }),
    });
    const trip = defineTask({
      name: "trip",
      run: async (_: undefined, ctx) => {
        const book = () =>
          ctx.run(hotel, undefined, { undoIfUnsure: true, undo: () => undo("hotel") });
        const late = () => ctx.sleep("wait", "2s");
        await (end === "race"
          ? ctx.race({ book, late })
          : Promise.all([book(), late().then(fail("no"))]));
      },
    });
    const app = await world.app([trip, hotel]);
    await app.createWorker({ concurrency: 5 }).start();
    const task = await trip.delay(undefined, { id: "t" });
    await world.clock.advance(1_000);
    if (end === "cancel") await task.cancel();
    await world.drive(task.settle());
    expect([(await app.tasks.handle("t/hotel").state()).state, undone]).toEqual([
      "cancelled",
      ["room"],
    ]);
  },
);

test("undo: a child that has undone itself is not reported as a failed undo", async () => {
  await using t = await started((ctx, { inner, did }) =>
    ctx.run(inner, undefined, { undo: () => did.push("undo child") }),
  );
  await t.asleep();
  await t.task.cancel();
  expect([await t.end(), t.did]).toEqual([{ state: "cancelled" }, ["inner", "undo inner!"]]);
  expect(`${await t.tree()} ${await t.why()}`).not.toMatch(/undo of inner|check manually/);
});

test("undo: once that of a race has succeeded, no error says it failed", async () => {
  let isBroken = true;
  await using t = await started(async (ctx, { book }) => {
    const undo = () => isBroken && fail("down")();
    const slow = async () => [await book(ctx, "a", { undo }), await ctx.waitFor(go)];
    await ctx.race({ slow, quick: () => ctx.sleep("wait", "1s") });
  });
  expect(await t.end()).toMatchObject({ error: { code: "UNDO_FAILED", undoOf: t.task.id } });
  isBroken = false;
  await t.task.retry();
  const message = expect.stringContaining("has since succeeded");
  expect(await t.end()).toMatchObject({ error: { code: "STEP_FAILED", message } });
  await t.task.retry();
  expect((await t.end()).state).toBe("succeeded");
});

test("undo: it waits for a permit, first in line, also when it is retried", async () => {
  let tries = 0;
  await using t = await started(
    async (ctx, { book, did, sleep }) => {
      if (ctx.id !== "f") return sleep(10_000).then(() => did.push(ctx.id));
      await book(ctx, "room", { undo: () => did.push("undo") && ++tries < 2 && fail("down")() });
      return ctx.waitFor(go);
    },
    { limit: { running: 1 } },
  );
  await t.asleep();
  for (const id of ["a", "b", "c"]) await t.flow.delay(undefined, { id, priority: 9 });
  for (const act of ["cancel", "retry"] as const) {
    await t.world.clock.advance(2_000);
    await t.task[act]();
    await t.end();
  }
  expect(t.did).toEqual(["room", "a", "undo", "b", "undo"]);
  expect(await t.task.state()).toMatchObject({ state: "cancelled", priority: 5 });
});

test("undo: under atMostOnce, the code after the last step does not run again", async () => {
  const run = async (ctx: TaskContext, { book, did }: Tools) => {
    await book(ctx, "room");
    did.push("pay");
    throw new Error("no");
  };
  await using t = await started(run, { atMostOnce: true });
  await t.end();
  expect(t.did).toEqual(["room", "pay", "undo room!"]);
});

test("undoIfUnsure: a retry keeps an undone failure that was built upon", async () => {
  await using t = await started(async (ctx, { did }) => {
    const card = () => Promise.resolve(did.push("card")).then(fail("no answer"));
    await ctx
      .step("card", card, { undoIfUnsure: true, undo: () => did.push("void card") })
      .catch(() => ctx.step("wallet", () => did.push("wallet")));
    await ctx.step("ship", fail("no van"));
  });
  await t.end();
  expect(await t.task.retry({ dryRun: true })).toMatchObject({ reruns: ["ship"], warnings: [] });
  await t.task.retry();
  await t.end();
  expect(t.did).toEqual(["card", "wallet", "void card"]);
});

test("undoIfUnsure: a retry reopens the race that the undone failure had won", async () => {
  let tries = 0;
  await using t = await started(async (ctx, { did, sleep }) => {
    const card = ({ signal }: StepContext) =>
      ++tries === 1 ? fail("no answer")() : sleep(60_000, signal);
    return ctx.race({
      paid: () => ctx.step("card", card, { undoIfUnsure: true, undo: () => did.push("void") }),
      late: () => ctx.sleep("wait", "5s"),
    });
  });
  await t.end();
  await t.task.retry();
  expect(await t.end()).toMatchObject({ result: { name: "late" } });
  expect(t.did).toEqual(["void", "void"]);
});
