import { setTimeout as realPause } from "node:timers/promises";
import { afterEach, describe, expect, test, vi } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import { batched, defineSchedule, defineSignal, defineTask } from "../../../src/index.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { type TestApp, type TestAppOptions, testApp } from "../../../src/testing/index.ts";
import { HANG_MS } from "../../support/hang.ts";

const opened: TestApp[] = [];

afterEach(async () => {
  await Promise.all(opened.splice(0).map((t) => t.close()));
});

async function open(options: TestAppOptions): Promise<TestApp> {
  const t = await testApp({ logger: false, ...options });
  opened.push(t);
  return t;
}

const DAY_MS = 86_400_000;

const trial = defineTask({
  name: "trial",
  async run(user: string, ctx) {
    await ctx.step("welcome", () => `welcome ${user}`);
    await ctx.sleep("trial", "3d");
    return ctx.step("reminder", () => `reminded ${user}`);
  },
});

describe("a test app", () => {
  test("skips the pause of a workflow, and shows its steps", async () => {
    const t = await open({ tasks: [trial] });
    const task = await trial.delay("anna");
    await t.skip("2d");
    expect(await t.steps(task)).toMatchObject([
      { name: "welcome", state: "done", result: "welcome anna" },
      { name: "trial", state: "open" },
    ]);
    await t.skip("1d");
    expect(await task.result()).toBe("reminded anna");
    expect(t.clock.now()).toBe(Date.UTC(2030, 0, 4));
  });

  test("runs a variant with its own options", async () => {
    const send = defineTask({
      name: "send",
      throttle: { key: "all", per: "1d" },
      run: (to: string, ctx) => (ctx.attempt === 1 ? Promise.reject(new Error("Busy.")) : to),
    });
    const t = await open({ tasks: [send] });
    const urgent = send.derive({ retry: { attempts: 2 }, unique: false });
    expect([await t.run(urgent, "anna"), await t.run(urgent, "ben")]).toEqual(["anna", "ben"]);
  });

  test("needs no more timers for a year than for a day", async () => {
    const t = await open({ tasks: [trial] });
    const arm = t.clock.after.bind(t.clock);
    let armed = 0;
    t.clock.after = (ms, action) => {
      armed += 1;
      return arm(ms, action);
    };
    await t.skip("1d");
    const ofDay = armed;
    armed = 0;
    await t.skip("365d");
    expect(armed).toBeLessThan(2 * ofDay);
    expect(armed).toBeLessThan(200);
  });

  test("stands still while a handler does something real", async () => {
    const mail = defineTask({
      name: "mail",
      timeout: "1s",
      run: async () => {
        await realPause(30);
        return "sent";
      },
    });
    const t = await open({ tasks: [mail] });
    const task = await mail.delay(undefined, { in: "1h" });
    await t.skip("1d");
    const [found] = await t.enqueued(mail);
    expect(found).toMatchObject({ id: task.id, state: "succeeded", result: "sent" });
    expect(found?.finishedAt).toEqual(found?.startedAt);
  });

  test("lets time pass under a handler if asked to", async () => {
    const slow = defineTask({
      name: "slow",
      timeout: "1m",
      run: (_: unknown, { signal }) =>
        new Promise((_resolve, reject) => {
          signal.addEventListener("abort", () => reject(signal.reason));
        }),
    });
    const t = await open({ tasks: [slow] });
    const task = await slow.delay(1);
    await t.clock.advance("1m");
    expect(await task.settle()).toMatchObject({ state: "failed", error: { name: "TimeoutError" } });
  });

  test("keeps ended tasks, however long it skips", async () => {
    const greet = defineTask({
      name: "greet",
      retention: "1m",
      run: (name: string) => `Hi ${name}`,
    });
    const t = await open({ tasks: [greet] });
    const task = await greet.delay("anna");
    await t.skip("365d");
    expect(await task.result()).toBe("Hi anna");
    expect(await t.enqueued()).toMatchObject([{ name: "greet", input: "anna" }]);
  });

  test("leaves tasks as they were enqueued without a worker", async () => {
    const t = await open({ tasks: [trial], worker: false });
    await trial.delay("anna");
    await trial.delay("ben", { in: "1h" });
    await t.skip("1m");
    expect(await t.enqueued(trial)).toMatchObject([
      { input: "anna", state: "pending" },
      { input: "ben", state: "scheduled", dueAt: new Date(Date.UTC(2030, 0, 1, 1)) },
    ]);
  });

  test("runs tasks one after another or together", async () => {
    const t = await open({ tasks: [trial], beat: false });
    expect(await t.run(trial, "anna")).toBe("reminded anna");
    const both = [t.run(trial, "ben"), t.run(trial, "cleo")];
    expect(await Promise.all(both)).toEqual(["reminded ben", "reminded cleo"]);
    expect(t.clock.now()).toBe(Date.UTC(2030, 0, 1) + 6 * DAY_MS);
  });
});

describe("a test app says what to do", () => {
  const approved = defineSignal("approved");
  const order = defineTask({
    name: "order",
    run: async (_: unknown, ctx) => ((await ctx.waitFor(approved)) ? "shipped" : "declined"),
  });
  const shop = defineTask({ name: "shop", run: (_: unknown, ctx) => ctx.run(order) });

  test("when a task waits for a signal", async () => {
    const t = await open({ tasks: [order, shop] });
    const failure = await t.run(shop, 1).catch((error: Error) => error);
    expect(failure).toMatchObject({ code: "WAIT_TIMEOUT" });
    expect(String(failure)).toMatch(/Task order .*on signal approved\. Send it with task\.signal/);
    const [, waiting] = await t.enqueued();
    await t.app.tasks.handle(waiting?.id ?? "").signal(approved);
    await t.skip();
    expect(await t.enqueued(shop)).toMatchObject([{ result: "shipped" }]);
  });

  test("when the task is not listed, or its queue is paused", async () => {
    const t = await open({ tasks: [order] });
    await expect(t.run(shop, 1)).rejects.toThrow("List the task shop in testApp({ tasks })");
    await t.app.queues.pause("default");
    await expect(t.run(order, 1)).rejects.toThrow("Resume it with t.app.queues.resume");
  });

  test("when the worker does not serve the task's queue", async () => {
    const t = await open({ tasks: [trial], worker: { queues: ["default"] } });
    const remedy = "No live worker serves queue mail. Remove the option worker of testApp";
    await expect(t.run(trial, "anna", { queue: "mail" })).rejects.toThrow(remedy);
    await t.restart({ worker: {} });
    expect(await t.run(trial, "ben", { queue: "mail" })).toBe("reminded ben");
  });

  test("when fake timers are on", async () => {
    const t = await open({ tasks: [order] });
    vi.useFakeTimers();
    try {
      await expect(t.skip("1h")).rejects.toThrow("vi.useRealTimers()");
      await expect(testApp({ tasks: [order] })).rejects.toThrow("vi.useRealTimers()");
    } finally {
      vi.useRealTimers();
    }
  });

  test("when time stands still, and somebody waits for a task", async () => {
    const told = vi.spyOn(console, "warn").mockImplementation(() => {});
    const t = await open({ tasks: [trial] });
    const task = await trial.delay("anna");
    const result = task.result();
    await vi.waitFor(() => expect(told).toHaveBeenCalled(), HANG_MS);
    expect(told.mock.calls.join()).toMatch(/Task trial .* advance it with t\.skip\("1h"\)/);
    await t.skip("3d");
    expect(await result).toBe("reminded anna");
    // Real time: the next hint is due after 2 s, and has nothing to say.
    await new Promise((resolve) => setTimeout(resolve, 2_500));
    expect(told.mock.calls.flat()).not.toContain("etask: ");
    told.mockRestore();
  });

  test("when a handler runs and runs", { tags: "long" }, async () => {
    const told = vi.spyOn(console, "warn").mockImplementation(() => {});
    const never = defineTask({ name: "never", run: () => new Promise(() => {}) });
    const t = await open({ tasks: [never] });
    await never.delay();
    const skipping = t.skip("1d");
    await vi.waitFor(() => expect(told).toHaveBeenCalled(), HANG_MS);
    expect(told.mock.calls.join()).toMatch(/handler of never .* t\.clock\.advance/);
    await t.close();
    await skipping;
    told.mockRestore();
  });

  test("when time goes on and on for a task that cannot end", async () => {
    const told = vi.spyOn(console, "warn").mockImplementation(() => {});
    const often = defineTask({ name: "often", run: () => 1 });
    const t = await open({ tasks: [order, often] });
    await t.app.schedules.create("often", { task: often, every: "1m" });
    const running = t.run(order, 1);
    await vi.waitFor(() => expect(told).toHaveBeenCalled(), HANG_MS);
    expect(told.mock.calls.join()).toMatch(/Task order .* on signal approved/);
    // A worker that stops wakes the workflows that went to sleep in its last minute.
    await vi.waitFor(() => expect(t.clock.monotonic()).toBeGreaterThan(61_000), HANG_MS);
    const ended = expect(running).rejects.toThrow("on signal approved");
    await t.close();
    await ended;
    told.mockRestore();
  });

  test("when its own options are wrong", async () => {
    await expect(testApp({ store: "memory:" } as never)).rejects.toThrow("remove the store option");
    await expect(testApp({ clock: {} } as never)).rejects.toThrow("createVirtualClock");
    const t = await open({ tasks: [order] });
    await expect(t.until((await order.delay(1)) as never)).rejects.toThrow("task.result()");
    await expect(t.skip("soon")).rejects.toThrow("such as");
    await t.close();
    await expect(t.skip("1h")).rejects.toMatchObject({ code: "STORE_CLOSED" });
    await expect(testApp({ task: [] } as never)).rejects.toThrow("task");
  });
});

/** When each attempt at a task began, by the task's name. */
interface Starts {
  readonly [name: string]: readonly number[];
}

/** Everything that depends on time, with no pause left to chance. */
async function liveThrough(pass: (t: TestApp) => Promise<void>): Promise<Starts> {
  const starts: Record<string, number[]> = {};
  const late = defineSignal("late");
  const begins = (name: string) => {
    const now = t.clock.now() - Date.UTC(2030, 0, 1);
    starts[name] = [...(starts[name] ?? []), now];
    return starts[name].length;
  };
  const kind = (name: string, options: object = {}) =>
    defineTask({ name, ...options, run: (_: unknown) => begins(name) });
  const flaky = defineTask({
    name: "flaky",
    retry: { attempts: 4, delay: "3m", jitter: "none" },
    run: () => {
      if (begins("flaky") < 4) throw new Error("not yet");
    },
  });
  const flow = defineTask({
    name: "flow",
    run: async (_: unknown, ctx) => {
      begins("flow");
      await ctx.sleep("pause", "7m");
      await ctx.run(each, 1);
      await ctx.waitFor(late, { timeout: "11m" });
      begins("flow ended");
    },
  });
  const each = kind("each");
  const branches = defineTask({
    name: "branches",
    run: async (_: unknown, ctx) => {
      const retry = { attempts: 3, delay: "90s", jitter: "none" } as const;
      const work = () => {
        if (begins("work") < 3) throw new Error("not yet");
      };
      await ctx.all([ctx.step("work", work, { retry }), ctx.sleep("a", "2m"), ctx.run(each, 2)]);
      await ctx.race([ctx.sleep("b", "30s"), ctx.waitFor(late, { timeout: "1h" })]);
      begins("branches ended");
    },
  });
  const expires = kind("expires", { limit: { running: 1, across: "none" }, expiresIn: "5m" });
  const limited = kind("limited", { limit: { starts: "2/10m" } });
  const quiet = kind("quiet", { debounce: { key: () => "k", wait: "2m" } });
  const rows = batched(kind("rows"), { size: 10, wait: "5s" }, async (inputs) => {
    begins("rows");
    return inputs.map(() => 1);
  });
  const tasks = [flaky, flow, each, limited, quiet, rows, branches, expires];
  const others = [kind("late"), kind("often")];
  const schedules = [
    defineSchedule({ name: "often", task: "often", every: "13m" }),
    defineSchedule({ name: "daily", task: "often", cron: "30 0 * * *", timeZone: "UTC" }),
  ];
  const options = { name: "all", tasks: [...tasks, ...others] as RegisteredTask[], schedules };
  const t = await open(options as never);
  await flaky.delay();
  await flow.delay(1);
  for (let count = 0; count < 5; count += 1) await limited.delay(count);
  await branches.delay(1);
  await t.app.limits.pause("none", { for: "9m" });
  await expires.delay(1);
  await expires.delay(2, { expiresIn: "10m" });
  await quiet.delay(1);
  await rows.delay(1);
  await t.app.tasks.enqueue("late", 1, { in: "61s" });
  await pass(t);
  return starts;
}

test("what is due happens at the same times as if all time was lived through", {
  tags: "long",
}, async () => {
  const [lived, skipped] = await Promise.all([
    liveThrough((t) => t.clock.advance("40m")),
    liveThrough((t) => t.skip("40m")),
  ]);
  expect(skipped).toEqual(lived);
  expect(Object.keys(skipped)).toHaveLength(12);
});

test("run takes a canvas, and runs it in its own app", async () => {
  const next = defineTask({ name: "next", run: (count: number) => count + 1 });
  const t = await open({ tasks: [next] });
  const other = await open({ tasks: [next] });
  expect(await t.run(chain(next, next, next), 0, { priority: 7 })).toBe(3);
  expect(await t.enqueued(next)).toMatchObject([{ priority: 7 }, { priority: 7 }, { priority: 7 }]);
  expect(await other.enqueued()).toEqual([]);
  const named = chain(next, next).derive({ name: "twice" });
  await expect(t.run(named, 0)).rejects.toThrow("List the task twice in testApp({ tasks })");
});
