/** A retry warns if it keeps an answer to something that it repeats, and `rerun` asks again. */
import { expect, test } from "vitest";
import {
  defineSignal,
  defineStream,
  defineTask,
  type ManualRetryOptions,
  type TaskContext,
} from "../../../src/index.ts";
import { createWorld, type World } from "../../support/world.ts";

const approved = defineSignal<true>("approved");
const rejected = defineSignal<string>("rejected");
const text = defineStream<string>("text");

const keepsAnswer = (wait: string, step: string) =>
  expect.stringMatching(
    `keeps the answer to "${wait}", which came after "${step}".*--rerun ${wait}`,
  );

/** Each quote is 100 higher than the last one. Payments fail until the first retry. */
function createShop(world: World) {
  const shop = { quotes: 0, isBankDown: true, paid: [] as number[], mails: [] as string[] };
  const quote = (ctx: TaskContext, options: object = { undo: () => {} }) =>
    ctx.step("quote", () => ++shop.quotes * 100, options);
  const mail = (ctx: TaskContext, body: string) =>
    ctx.step("mail", () => void shop.mails.push(body));
  const pay = (ctx: TaskContext, price: number) =>
    ctx.step("pay", () => {
      if (shop.isBankDown) throw new Error("The bank is down.");
      shop.paid.push(price);
    });
  const wait = (ctx: TaskContext) => ctx.waitFor(approved, { as: "approve" });
  const order = async (ctx: TaskContext) => {
    const price = await quote(ctx);
    await wait(ctx);
    await pay(ctx, price);
  };
  type Handler = (ctx: TaskContext) => Promise<unknown>;
  let inner: Handler = order;
  const child = defineTask({ name: "child", run: (_: unknown, ctx) => inner(ctx) });
  /** Returns when the workflow waits for the first time. */
  async function start(run: Handler, ofChild: Handler = order) {
    inner = ofChild;
    const flow = defineTask({ name: "flow", run: (_: null, ctx) => run(ctx) });
    const app = await world.app([flow, child]);
    await app.createWorker({ statistics: false, awake: 0 }).start();
    const task = await flow.delay(null, { id: "w" });
    const rest = () => world.drive(world.clock.sleep(5_000));
    await rest();
    const end = async () => (await world.drive(task.settle())).state;
    return {
      ...{ app, task, end, rest },
      plan: (options?: ManualRetryOptions) => task.retry({ ...options, dryRun: true }),
      approve: async (id = "w") => {
        await app.tasks.signal(id, approved, true);
        return end();
      },
      complete: async (token = shop.mails.at(-1) as string) => {
        await world.drive(app.callbacks.complete(token, true));
        return end();
      },
      /** Returns the state once the workflow has ended or waits. */
      retry: async (options?: ManualRetryOptions) => {
        shop.isBankDown = false;
        await task.retry({ ...options, force: true });
        await rest();
        return (await task.state()).state;
      },
    };
  }
  return { shop, quote, mail, pay, wait, order, child, start };
}

test("retry answers: a signal after an undone step is a warning, and rerun waits again", async () => {
  await using world = createWorld();
  const { shop, order, start } = createShop(world);
  const { app, plan, approve, retry } = await start(order);
  await approve();
  const warnings = [keepsAnswer("approve", "quote")];
  expect(await plan()).toEqual({ reruns: ["quote", "pay"], keeps: ["approve"], warnings });
  expect((await app.tasks.why("w")).reasons[0]).toMatchObject({
    text: expect.stringContaining("--rerun approve"),
    remedy: "etask tasks retry w --dry-run",
  });
  expect(await app.tasks.retryMany({ skipWarnings: true })).toMatchObject({ retried: 0 });
  expect(await plan({ rerun: ["approve"] })).toMatchObject({ keeps: [], warnings: [] });
  expect(await retry({ rerun: ["approve"] })).toBe("scheduled");
  expect(shop).toMatchObject({ quotes: 2, paid: [] });
  expect(await approve()).toBe("succeeded");
  expect(shop.paid).toEqual([200]);
});

test("retry answers: the warning stays after a retry that has ignored it", async () => {
  await using world = createWorld();
  const { order, start } = createShop(world);
  const { task, plan, approve, end } = await start(order);
  await approve();
  await task.retry({ force: true });
  expect(await end()).toBe("failed");
  expect((await plan()).warnings).toEqual([keepsAnswer("approve", "quote")]);
});

test.for(["kept", "later", "timed out"])("retry answers: no warning, %s", async (how) => {
  await using world = createWorld();
  const { quote, pay, wait, start } = createShop(world);
  const { task, plan, approve, end } = await start(async (ctx) => {
    if (how === "later") await wait(ctx);
    const price = await quote(ctx, how === "kept" ? {} : undefined);
    if (how === "kept") await wait(ctx);
    if (how === "timed out") await ctx.waitFor(rejected, { timeout: "1m" });
    await pay(ctx, price);
  });
  await approve();
  expect((await plan()).warnings).toEqual([]);
  await task.retry();
  await end();
  expect((await plan()).warnings).toEqual([]);
});

test("retry answers: from warns of a wait in a parallel branch", async () => {
  await using world = createWorld();
  const { quote, pay, wait, start } = createShop(world);
  const { plan, approve } = await start(async (ctx) => {
    const [price] = await Promise.all([quote(ctx, {}), wait(ctx)]);
    await pay(ctx, price);
  });
  await approve();
  expect((await plan()).warnings).toEqual([]);
  expect((await plan({ from: "quote" })).warnings).toEqual([keepsAnswer("approve", "quote")]);
  expect((await plan({ from: "quote", rerun: ["approve"] })).warnings).toEqual([]);
});

test("retry answers: a failure counts if it runs again", async () => {
  await using world = createWorld();
  const { pay, wait, start } = createShop(world);
  const { plan, approve } = await start(async (ctx) => {
    await ctx.step("check", () => Promise.reject(new Error("No rating."))).catch(() => {});
    await wait(ctx);
    await pay(ctx, 100);
  });
  await approve();
  expect((await plan()).warnings).toEqual([]);
  expect((await plan({ rerun: ["check"] })).warnings).toEqual([keepsAnswer("approve", "check")]);
});

test("retry answers: rerun can name the step that asks, and later work is a warning", async () => {
  await using world = createWorld();
  const { shop, quote, mail, pay, wait, start } = createShop(world);
  const { plan, approve, retry } = await start(async (ctx) => {
    const price = await quote(ctx, {});
    await mail(ctx, "Please approve.");
    await wait(ctx);
    await ctx.step("book", () => {});
    await pay(ctx, price);
  });
  await approve();
  await expect(plan({ rerun: ["mail"] })).rejects.toThrow('Choose among "pay", "approve"');
  await expect(plan({ rerun: ["approve", "quote"] })).rejects.toThrow('no failed step "quote"');
  expect((await plan({ rerun: ["approve"] })).warnings).toEqual([
    expect.stringContaining(
      'keeps the work of "book", which ran after the old answer to "approve"',
    ),
  ]);
  expect((await plan({ rerun: ["approve", "book"] })).warnings).toEqual([]);
  await retry({ rerun: ["approve", "mail"] });
  expect(shop.mails).toHaveLength(2);
});

test("retry answers: a callback gets a new token, and the plan names who sent the old one", async () => {
  await using world = createWorld();
  const { shop, quote, mail, pay, start } = createShop(world);
  const { app, task, plan, complete, retry, end } = await start(async (ctx) => {
    const approval = await ctx.callback("approve");
    await mail(ctx, approval.token);
    const price = await quote(ctx);
    await approval.result();
    await pay(ctx, price);
  });
  await complete();
  const { warnings } = await plan();
  expect(warnings).toEqual([keepsAnswer("approve", "quote")]);
  expect(warnings[0]).toContain('--rerun STEP for the step that sends its token, among "mail"');
  const unsent = [expect.stringMatching(/"approve" has a new token.* keeps "mail"/)];
  expect((await plan({ rerun: ["approve"] })).warnings).toEqual(unsent);

  await retry({ rerun: ["approve"] });
  await task.cancel();
  await end();
  expect((await plan()).warnings).toEqual(unsent);

  expect((await plan({ rerun: ["approve", "mail"] })).warnings).toEqual([]);
  await retry({ rerun: ["mail"] });
  expect(new Set(shop.mails).size).toBe(2);
  const old = app.callbacks.complete(shop.mails[0] as string, true);
  await expect(world.drive(old)).rejects.toMatchObject({ code: "CALLBACK_CLOSED" });
  expect(await complete()).toBe("succeeded");
  expect(shop.paid).toEqual([300]);
});

test("retry answers: a callback that from restarts as the loser of a race has a new token", async () => {
  await using world = createWorld();
  const { mail, start } = createShop(world);
  const { plan, complete, retry, end } = await start(async (ctx) => {
    const approval = await ctx.callback("approve");
    await mail(ctx, approval.token);
    const { name } = await ctx.race({
      approved: () => approval.result(),
      late: () => ctx.sleep("late", "1m"),
    });
    if (name === "late") throw new Error("Nobody has answered.");
  });
  await end();
  const { warnings } = await plan({ from: "late" });
  expect(warnings).toEqual([expect.stringMatching(/"approve" has a new token.* keeps "mail"/)]);
  await retry({ from: "late", rerun: ["mail"] });
  expect(await complete()).toBe("succeeded");
});

test.for(["before", "after"])(
  "retry answers: a stream gets the new token of a callback %s the quote",
  async (when) => {
    await using world = createWorld();
    const { shop, quote, pay, start } = createShop(world);
    const { task, complete, retry } = await start(async (ctx) => {
      const early = when === "after" ? await quote(ctx) : undefined;
      const approval = await ctx.callback("approve");
      await ctx.stream(text).write(approval.token);
      const price = early ?? (await quote(ctx));
      await approval.result();
      await pay(ctx, price);
    });
    const lastToken = async () => {
      let token = "";
      for await (const chunk of task.stream(text, { follow: false }))
        token = Object(chunk).value ?? token;
      return token;
    };
    await complete(await world.drive(lastToken()));
    await retry({ rerun: ["approve"] });
    expect(await complete(await world.drive(lastToken()))).toBe("succeeded");
    expect(shop.paid).toEqual([200]);
  },
);

test.for([
  ["named", "rejected"],
  ["named", "late"],
  ["list", "rejected"],
  ["list", "late"],
])("retry answers: the %s race of a wait is run again, and %s can win", async ([form, winner]) => {
  await using world = createWorld();
  const { quote, pay, wait, start } = createShop(world);
  const { task, plan, approve, retry } = await start(async (ctx) => {
    const price = await quote(ctx);
    const branches = {
      approved: () => wait(ctx),
      rejected: () => ctx.waitFor(rejected),
      late: () => ctx.sleep("late", "1m"),
    };
    const list = () => Object.values(branches).map((branch) => branch());
    const value = form === "named" ? (await ctx.race(branches)).value : await ctx.race(list());
    return value === true ? pay(ctx, price) : (value ?? "late");
  });
  await approve();
  await retry({ rerun: ["approve"] });
  if (winner === "rejected") await task.signal(rejected, "rejected");
  expect(await world.drive(task.result())).toBe(winner);
  expect((await plan()).reruns).not.toContain("quote");
});

test.for([
  ["run", "w/child"],
  ["map", "w/child.00000"],
])("retry answers: rerun names a wait in the child of a %s", async ([form, id]) => {
  await using world = createWorld();
  const { shop, child, start } = createShop(world);
  const { plan, approve, retry } = await start((ctx) =>
    form === "run" ? ctx.run(child, 1) : ctx.map(child, [1]),
  );
  await approve(id);
  expect((await plan()).warnings).toEqual([keepsAnswer("child/approve", "child/quote")]);
  await retry({ rerun: ["child/approve"] });
  expect(shop.paid).toEqual([]);
  await approve(id);
  expect(shop.paid).toEqual([200]);
});

test("retry answers: rerun names a wait in a chunk", async () => {
  await using world = createWorld();
  const { shop, pay, wait, child, start } = createShop(world);
  const { plan, approve, retry } = await start(
    (ctx) => ctx.map(child, [1], { chunk: 2 }),
    (ctx) => pay(ctx, 100).catch((error) => wait(ctx).then(() => Promise.reject(error))),
  );
  await approve("w/child.00000");
  expect((await plan()).warnings).toEqual([
    expect.stringContaining('after "child/pay" had failed'),
    keepsAnswer("child/approve", "child/pay"),
  ]);
  const { reruns, warnings } = await plan({ rerun: ["child/approve"] });
  expect([reruns, warnings]).toEqual([["child", "child/pay", "child/approve"], []]);
  await retry({ rerun: ["child/approve"] });
  expect(shop.paid).toEqual([100]);
});

test("retry answers: a child's answer came after a step of its parent", async () => {
  await using world = createWorld();
  const { quote, pay, wait, child, start } = createShop(world);
  const { plan, approve, retry } = await start(
    (ctx) => quote(ctx).then(() => ctx.run(child, 1)),
    (ctx) => wait(ctx).then(() => pay(ctx, 100)),
  );
  await approve("w/child");
  expect((await plan()).warnings).toContainEqual(keepsAnswer("child/approve", "quote"));
  expect(await retry({ rerun: ["child/approve"] })).toBe("scheduled");
  expect(await approve("w/child")).toBe("succeeded");
});

test("retry answers: a parent's answer came after a step of its child", async () => {
  await using world = createWorld();
  const { quote, pay, wait, child, start } = createShop(world);
  const { plan, approve } = await start(
    (ctx) => Promise.all([ctx.run(child, 1), wait(ctx)]),
    async (ctx) => {
      const price = await quote(ctx);
      await ctx.sleep("cool off", "1m");
      await pay(ctx, price);
    },
  );
  await approve();
  expect((await plan()).warnings).toEqual([keepsAnswer("approve", "child")]);
});

test("retry answers: a resolve warns too, and takes rerun", async () => {
  await using world = createWorld();
  const { order, start } = createShop(world);
  const { app, task, approve, rest } = await start(order);
  await approve();
  const options = { step: "pay", result: null };
  const { warnings } = await app.tasks.resolve("w", { ...options, dryRun: true });
  expect(warnings).toContainEqual(keepsAnswer("approve", "quote"));
  await app.tasks.resolve("w", { ...options, rerun: ["approve"], force: true });
  await rest();
  expect((await task.state()).state).toBe("scheduled");
  expect(await approve()).toBe("succeeded");
});

test("retry answers: a new answer reruns no handled failure", async () => {
  await using world = createWorld();
  const { pay, wait, start } = createShop(world);
  const { plan, approve } = await start(async (ctx) => {
    await Promise.allSettled([pay(ctx, 100), ctx.sleep("stock", 100)]);
    await ctx.step("invoice", () => {});
    await wait(ctx);
    throw new Error("Not approved.");
  });
  await approve();
  expect((await plan()).reruns).toEqual(["pay"]);
  expect((await plan({ rerun: ["approve"] })).reruns).toEqual(["approve"]);
});

test("retry answers: so is the token of a callback that is still open", async () => {
  await using world = createWorld();
  const { shop, quote, mail, pay, start } = createShop(world);
  const flow = await start(async (ctx) => {
    const price = await quote(ctx);
    const approval = await ctx.callback("approve");
    await mail(ctx, approval.token);
    await approval.result();
    await pay(ctx, price);
  });
  await flow.task.cancel();
  expect(await flow.end()).toBe("cancelled");
  expect((await flow.plan()).warnings).toContainEqual(
    expect.stringMatching(
      /keeps the token of "approve", which came after "quote".*--rerun approve/,
    ),
  );
  await flow.retry({ rerun: ["approve", "mail"] });
  await expect(flow.complete(shop.mails[0])).rejects.toMatchObject({ code: "CALLBACK_CLOSED" });
  expect(await flow.complete()).toBe("succeeded");
  expect(shop.paid).toEqual([200]);
});
