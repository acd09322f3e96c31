/** Rule 21: what JSON loses of a step's result stops the workflow only when it is read. */
import { expect, test } from "vitest";
import { type Duration, defineTask, FinalError, type TaskContext } from "../../../src/index.ts";
import { runHandler } from "../../../src/testing/index.ts";
import { createWorld } from "../../support/world.ts";

class User {
  email = "anna@example.com";
  blockedAt = "2029-01-01";
  get isBlocked() {
    return this.blockedAt !== null;
  }
}

const load = (ctx: TaskContext) => ctx.step("load", () => new User());
const loadUser = defineTask({ name: "load-user", run: () => new User() });
const findUser = defineTask({ name: "find-user", run: (_: undefined, ctx) => load(ctx) });
const post = defineTask({ name: "post", run: () => new Response("ok") });
const echo = defineTask({ name: "echo", run: (input: unknown) => input });

async function lastOfMap(ctx: TaskContext, options: { chunk?: number }): Promise<User> {
  const users = await ctx.map(loadUser, [undefined, undefined], options);
  return (await users.toArray())[1] as User;
}

type Code = (ctx: TaskContext, note: (what: string) => () => void) => Promise<unknown>;

/** Runs the code for a paid order, and replays it after each wait. */
async function paid(first: Code, { hasUndo = true } = {}) {
  const world = createWorld();
  const did: string[] = [];
  const note = (what: string) => () => void did.push(what);
  let code = first;
  const order = defineTask({
    name: "order",
    retention: "1d",
    async run(_: undefined, ctx) {
      await ctx.step("reserve", () => {}, hasUndo ? { undo: note("released") } : {});
      const result = await code(ctx, note);
      await ctx.sleep("packing", "3m");
      return result ?? "shipped";
    },
  });
  const app = await world.app([order, loadUser, findUser, post, echo]);
  await world.drive(app.createWorker({ awake: 0 }).start());
  const handle = await world.drive(order.delay(undefined));
  await world.clock.advance("1m");
  return {
    ...{ world, app, handle, did },
    deploy(next: Code) {
      code = next;
    },
    async outcome() {
      await world.clock.advance("6m");
      const { state, result, error } = (await world.drive(app.tasks.get(handle.id))) ?? {};
      return { state, result, error, did };
    },
    [Symbol.asyncDispose]: world[Symbol.asyncDispose],
  };
}

const PAUSED = { state: "scheduled", error: { code: "STEP_MISUSED" } };
const SHIPPED = { state: "succeeded", result: "shipped" };

const UNSTORABLE: [string, (ctx: TaskContext) => Promise<unknown>][] = [
  ["a Response", (ctx) => ctx.step("card", () => new Response("ok"))],
  ["a list with a Map", (ctx) => ctx.step("card", () => [new Map()])],
  ["a result that is too large", (ctx) => ctx.step("card", () => ["x".repeat(300_000)])],
  ["the Response of a child", (ctx) => ctx.run(post, undefined, { as: "card" })],
];

test.each(UNSTORABLE)("result: %s does no harm while it is unread", async (_, charge) => {
  await using order = await paid(async (ctx, note) => {
    await ctx.all([charge(ctx).catch(() => ctx.step("wallet", note("wallet")))]);
  });
  expect(await order.outcome()).toMatchObject({ ...SHIPPED, did: [] });
});

test.each(UNSTORABLE)("result: a retry does not repeat the step of %s", async (_, charge) => {
  await using order = await paid(async (ctx) => {
    await charge(ctx);
    await ctx.step("ship", () => Promise.reject(new FinalError("Closed.")));
  });
  const plan = await order.world.drive(order.handle.retry({ dryRun: true }));
  expect(plan).toMatchObject({ reruns: ["reserve", "ship"], keeps: ["card"] });
  expect(plan.cautions).toBeUndefined();
});

const readingOk =
  (charge: (ctx: TaskContext) => Promise<unknown>): Code =>
  async (ctx, note) => {
    try {
      return Object(await charge(ctx)).ok;
    } catch {
      await ctx.step("wallet", note("wallet"));
    }
  };

test.each(UNSTORABLE)("result: without undos, reading %s fails past a catch", async (_, charge) => {
  await using order = await paid(readingOk(charge), { hasUndo: false });
  const error = { code: "STEP_FAILED", step: "card" };
  expect(await order.outcome()).toMatchObject({ state: "failed", error, did: [] });
  const { world, app, handle } = order;
  await world.drive(app.tasks.resolve(handle.id, { step: "card", result: { ok: "paid" } }));
  expect(await order.outcome()).toMatchObject({ result: "paid", did: [] });
});

test.each(UNSTORABLE)("result: reading %s pauses, until a deploy removes it", async (_, charge) => {
  await using order = await paid(readingOk(charge));
  const outcome = await order.outcome();
  expect(outcome).toMatchObject({ ...PAUSED, did: [] });
  expect(outcome.error?.message).toMatch(/card.*deploy a handler that does not read this result/);
  order.deploy(async (ctx) => void (await charge(ctx)));
  await order.world.drive(order.app.createWorker().start());
  expect(await order.outcome()).toMatchObject({ ...SHIPPED, did: [] });
});

test("result: a workflow that needs it runs the corrected step again, without undos", async () => {
  await using order = await paid(readingOk((ctx) => ctx.step("card", () => new Response("ok"))));
  const { world, handle } = order;
  order.deploy(readingOk((ctx) => ctx.step("card", () => ({ ok: "paid" }))));
  await world.drive(handle.cancel({ undo: false }));
  await world.drive(handle.settle());
  await world.drive(handle.retry({ from: "card", force: true }));
  expect(await order.outcome()).toMatchObject({ result: "paid", did: [] });
});

test.each<[string, (result: never, ctx: TaskContext) => unknown]>([
  ["spreading", (result: object) => ({ ...result })],
  ["in", (result: object) => "ok" in result],
  ["instanceof", (result: object) => result instanceof Response],
  ["a template", (result) => `${result}`],
  ["returning", (result) => [result]],
  ["an input", (result, ctx) => ctx.run(echo, result).catch(() => {})],
  ["a later step", (result: Response, ctx) => ctx.step("log", () => result.ok).catch(() => {})],
])("result: %s reads it too", async (_, read) => {
  await using order = await paid(async (ctx) =>
    read((await ctx.step("card", () => new Response("ok"))) as never, ctx),
  );
  expect(await order.outcome()).toMatchObject({ ...PAUSED, did: [] });
});

test("result: a text that is too large fails past a catch, even unread", async () => {
  await using order = await paid((ctx, note) =>
    ctx.step("card", () => "x".repeat(300_000)).catch(() => ctx.step("wallet", note("wallet"))),
  );
  expect(await order.outcome()).toMatchObject({ state: "failed", did: ["released"] });
});

test("result: a list that could not be stored is still a list", async () => {
  await using order = await paid(async (ctx) =>
    Array.isArray(await ctx.step("rows", () => [new Map()])),
  );
  expect(await order.outcome()).toMatchObject({ result: true });
});

test("result: a deploy that adds the read pauses the workflow", async () => {
  const card = (ctx: TaskContext) => ctx.step("card", () => new Response("ok"));
  await using order = await paid(async (ctx) => void (await card(ctx)));
  order.deploy(async (ctx) => Object(await card(ctx)).ok);
  expect(await order.outcome()).toMatchObject({ ...PAUSED, did: [] });
});

test.each<[string, (ctx: TaskContext) => Promise<User>]>([
  ["a step", load],
  ["a child", (ctx) => ctx.run(loadUser, undefined)],
  ["a child workflow's step", (ctx) => ctx.run(findUser, undefined)],
  ["a task of a map", (ctx) => lastOfMap(ctx, {})],
  ["a chunk of a map", (ctx) => lastOfMap(ctx, { chunk: 2 })],
  ["an earlier step", (ctx) => load(ctx).then((user) => ctx.step("pick", () => user))],
  [
    "an item among plain objects",
    async (ctx) => {
      const rows = () => ({ page: { size: 2 }, rows: [[{}], new User()] });
      return (await ctx.step("list", rows)).rows[1] as User;
    },
  ],
])("getter: reading one of %s pauses, until a deploy reads the field", async (_, get) => {
  const payOut =
    (isBlocked: (user: User) => boolean): Code =>
    async (ctx, note) => {
      const blocked = await get(ctx).then(isBlocked, () => false);
      if (!blocked) await ctx.step("pay", note("paid"));
    };
  await using order = await paid(payOut((user) => user.isBlocked));
  const outcome = await order.outcome();
  expect(outcome).toMatchObject({ ...PAUSED, did: [] });
  expect(outcome.error?.message).toMatch(/without its getter isBlocked\. Read its fields/);
  order.deploy(payOut((user) => user.blockedAt !== null));
  await order.world.drive(order.app.createWorker().start());
  expect(await order.outcome()).toMatchObject({ ...SHIPPED, did: [] });
});

test("getter: a pause lets a running step end, and its end is no permission to go on", async () => {
  await using order = await paid(async (ctx, note) => {
    const slow = () => order.world.clock.sleep(5_000).then(note("packed"));
    await ctx.sleep("start", "2m");
    const payOut = async () => (await load(ctx)).isBlocked || ctx.step("pay", note("paid"));
    await Promise.all([ctx.step("pack", slow), payOut()]);
  });
  expect(await order.outcome()).toMatchObject({ ...PAUSED, did: ["packed"] });
  await order.world.drive(order.handle.retry());
  expect(await order.outcome()).toMatchObject({ ...PAUSED, did: ["packed"] });
});

async function expectNoRepeat(time: Duration) {
  await using order = await paid(async (ctx, note) => {
    const user = await load(ctx);
    note("posted")();
    return user.isBlocked;
  });
  await order.world.clock.advance(time);
  expect(await order.outcome()).toMatchObject({ ...PAUSED, did: ["posted"] });
  const { reasons } = await order.world.drive(order.app.tasks.why(order.handle.id));
  const text = expect.stringContaining("It is replayed when a worker starts");
  // Its undos can run, so nothing advises a cancel without them.
  expect(reasons).toMatchObject([{ text }]);
}

test("getter: a pause does not repeat the handler's work outside of steps", () =>
  expectNoRepeat("3h"));

test("getter: nor does it in two days", { tags: "long" }, () => expectNoRepeat("2d"));

test("getter: with atMostOnce, the workflow fails instead", async () => {
  await using world = createWorld();
  const run = async (_: undefined, ctx: TaskContext) => (await load(ctx)).isBlocked;
  const payout = defineTask({ name: "payout", atMostOnce: true, run });
  await world.drive((await world.app([payout])).createWorker().start());
  const end = await world.drive((await payout.delay(undefined)).settle());
  expect(end).toMatchObject({ state: "failed", error: { code: "STEP_MISUSED" } });
});

test("getter: a cancel ends a paused workflow, with its undos", async () => {
  await using order = await paid(async (ctx) => (await load(ctx)).isBlocked);
  await order.world.drive(order.handle.cancel());
  expect(await order.outcome()).toMatchObject({ state: "cancelled", did: ["released"] });
});

test("getter: without undos, reading one inside a step fails past a catch", async () => {
  const code: Code = async (ctx, note) => {
    const user = await load(ctx);
    await ctx.step("mail", () => user.isBlocked).catch(() => ctx.step("letter", note("letter")));
  };
  await using order = await paid(code, { hasUndo: false });
  const error = { code: "STEP_MISUSED" };
  expect(await order.outcome()).toMatchObject({ state: "failed", error, did: [] });
});

test.each<[string, (loaded: [User, { ok: boolean }], ctx: TaskContext) => unknown]>([
  ["reads a lost getter", ([user]) => user.isBlocked],
  ["reads a Response", ([, response]) => response.ok],
  ["calls a step", (_, ctx) => ctx.step("inner", () => {})],
  ["passes an invalid option", (_, ctx) => ctx.sleep("inner", "soon" as never)],
])("a step that %s pauses, and runs after the deploy", async (_, mistake) => {
  const mailing =
    (prepare: typeof mistake): Code =>
    async (ctx, note) => {
      const user = await load(ctx);
      const response = await ctx.step("chat", () => new Response("ok"));
      const mail = () =>
        Promise.try(prepare, [user, response], ctx).then(note("mailed"), (cause) => {
          throw new Error("The mail has failed.", { cause });
        });
      await ctx.step("mail", mail).catch(() => ctx.step("letter", note("letter")));
    };
  await using order = await paid(mailing(mistake));
  expect(await order.outcome()).toMatchObject({ ...PAUSED, did: [] });
  await order.world.drive(order.app.createWorker().start());
  expect(await order.outcome()).toMatchObject({ ...PAUSED, did: [] });
  order.deploy(mailing(() => {}));
  await order.world.drive(order.app.createWorker().start());
  expect(await order.outcome()).toMatchObject({ ...SHIPPED, did: ["mailed"] });
});

test("getter: reading one in an undo fails that undo", async () => {
  await using order = await paid(async (ctx, note) => {
    await ctx.step("create", () => new User(), {
      undo: (user) => user.isBlocked || note("gone")(),
    });
    throw new FinalError("No.");
  });
  const error = { code: "UNDO_FAILED", cause: { code: "STEP_MISUSED" } };
  expect(await order.outcome()).toMatchObject({ error, did: ["released"] });
});

test.each<[string, (user: User, ctx: TaskContext) => unknown, unknown]>([
  ["a field", (user) => user.email, "anna@example.com"],
  ["a copy", (user) => Object.keys(structuredClone({ ...user })), ["email", "blockedAt"]],
  ["an input", async (user, ctx) => Object(await ctx.run(echo, user)).email, "anna@example.com"],
  ["a restored class", (user) => Object.assign(new User(), user).isBlocked, true],
  ["a restored prototype", (user) => Object.setPrototypeOf(user, User.prototype).isBlocked, true],
  ["an assigned value", (user) => Object.assign(user, { isBlocked: false }).isBlocked, false],
])("getter: %s stays allowed", async (_, use, result) => {
  await using order = await paid(async (ctx) => use(await load(ctx), ctx));
  expect(await order.outcome()).toMatchObject({ state: "succeeded", result });
});

test("runHandler rejects where a worker would pause", async () => {
  const run = async (_: undefined, ctx: TaskContext) => (await load(ctx)).isBlocked;
  const refused = runHandler(defineTask({ name: "order", run }), undefined);
  await expect(refused).rejects.toMatchObject({ code: "STEP_MISUSED" });
});
