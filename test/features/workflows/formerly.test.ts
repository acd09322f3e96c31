/** Rule 18: a step keeps the name under which it was recorded. */
import { expect, test } from "vitest";
import {
  again,
  defineTask,
  FinalError,
  StepFailedError,
  type StepOptions,
} from "../../../src/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";
import { type Code, deployed, inOrder, packed } from "./deployed.ts";

const SUCCEEDED = { state: "succeeded" };
const FAILED = { state: "failed", error: { message: "No stock." } };
const KINDS = ["step", "undoable", "child", "undoableChild", "map"] as const;

type Kind = (typeof KINDS)[number];
type Order = Awaited<ReturnType<typeof deployed>>;

const named =
  (kind: Kind, name: string, ...formerly: string[]): Code =>
  (kit) =>
    kit.with(formerly.length > 0 ? { formerly } : {})[kind](name);
const rest: Code = ({ ctx }) => ctx.sleep("rest", "20m");
const fail: Code = ({ ctx }) => ctx.step("ship", () => Promise.reject(new FinalError("No stock.")));
const never = () => new Promise<never>(() => {});
const STEP_FAILED = { state: "failed", error: { cause: FAILED.error } };

/** Replaces the worker, which interrupts the functions that run. */
async function restart({ world, worker, app }: Order) {
  await world.drive(worker.stop());
  await world.drive(app.createWorker({ awake: "1s" }).start());
  await world.clock.advance("10s");
}

async function retry(order: Order, options: { from?: string; rerun?: string[] } = {}) {
  await order.world.drive(order.handle.retry(options));
  return order.end();
}

/** An order in which an accepted deploy has repeated `charge` as `pay`, and that sleeps on. */
async function chargedTwice(kind: Kind, around = (code: Code) => code) {
  const order = await deployed(around(inOrder(named(kind, "charge"), "wait", rest)));
  order.deploy(around(inOrder(named(kind, "pay"), "wait", rest)));
  await order.wake();
  await order.accept();
  expect(order.done).toEqual(["charge", "pay"]);
  order.done.length = 0;
  return order;
}

test.each(KINDS)("formerly: a renamed %s is not repeated", async (kind) => {
  using events = noteEvents("etask:task:step-passed-by");
  await using order = await deployed(inOrder(named(kind, "charge card"), "wait"));
  order.deploy(inOrder(named(kind, "pay", "bill", "charge card"), "wait", "mail"));
  await order.wake();
  expect(await order.end()).toEqual(SUCCEEDED);
  expect([order.done, events.seen]).toEqual([["charge card", "mail"], []]);
});

test.each(KINDS)("formerly: a new workflow records a %s under its present name", async (kind) => {
  await using order = await deployed(inOrder(named(kind, "pay", "charge"), "wait"));
  order.deploy(inOrder(named(kind, "pay"), "wait"));
  await order.wake();
  expect([await order.end(), order.done]).toEqual([SUCCEEDED, ["pay"]]);
});

test("formerly: a record of the undo alone keeps the idempotency key and the undo", async () => {
  const ids: string[] = [];
  const charge =
    (name: string, work: () => unknown, options: Pick<StepOptions, "formerly">): Code =>
    ({ ctx }) =>
      ctx.step(name, ({ id }) => ids.push(id) && work(), {
        undo: (_, { stepId }) => ids.push(stepId),
        ...options,
      });
  await using order = await deployed(charge("charge", never, {}));
  const pay = charge("pay", () => "receipt", { formerly: ["charge"] });
  order.deploy(inOrder(pay, fail));
  await restart(order);
  expect(await order.end()).toMatchObject(STEP_FAILED);
  expect(ids).toEqual([ids[0], ids[0], ids[0]]);
});

test.each(["run", "map"] as const)("formerly: ctx.%s waits for its open child", async (method) => {
  const children: string[] = [];
  const bank = defineTask({
    name: "bank",
    run: (_: unknown, ctx) =>
      ctx.step("call", () => children.push(ctx.id)).then(() => ctx.sleep("clearing", "1h")),
  });
  const version = (options: { as?: string; formerly?: string[] }) =>
    defineTask({
      name: "order",
      async run(_: undefined, ctx) {
        await (method === "run" ? ctx.run(bank, 1, options) : ctx.map(bank, [1], options));
      },
    });
  const before = version({});
  await using t = await testApp({ tasks: [before, bank] });
  const order = await before.delay(undefined, { id: "o" });
  await t.skip("1m");
  await t.restart({ tasks: [version({ as: "pay", formerly: ["bank"] }), bank] });
  await t.until(order.result());
  expect(children).toEqual([method === "run" ? "o/bank" : "o/bank.00000"]);
});

test.each(["undoable", "undoableChild"] as const)(
  "formerly: an %s under both names is undone twice, each with its result",
  async (kind) => {
    await using order = await chargedTwice(kind);
    order.deploy(inOrder(named(kind, "pay", "charge"), "wait", rest, fail));
    expect(await order.end()).toMatchObject(STEP_FAILED);
    expect(order.done).toEqual(["undo pay", "undo pay"]);
    expect(order.undone.map(({ result }) => result)).toEqual([2, 1]);
    expect(new Set(order.undone.map(({ stepId }) => stepId)).size).toBe(2);
  },
);

test("formerly: a lost race undoes the records of both names", async () => {
  const racing =
    (code: Code): Code =>
    (kit) =>
      kit.ctx.race({ paid: () => code(kit), late: () => kit.ctx.sleep("late", "10m") });
  await using order = await chargedTwice("undoable", racing);
  order.deploy(racing(inOrder(named("undoable", "pay", "charge"), "wait", rest)));
  expect(await order.end()).toMatchObject({ result: { name: "late" } });
  expect(order.undone.map(({ result }) => result)).toEqual([2, 1]);
});

test("formerly: after an acceptance, neither name pauses the workflow again", async () => {
  await using order = await deployed(inOrder("charge", "wait", rest, "mail"));
  order.deploy(inOrder("pay", "wait", rest, "mail"));
  await order.wake();
  await order.accept();
  const hour: Code = ({ ctx }) => ctx.sleep("hour", "1h");
  order.deploy(inOrder(named("step", "pay", "charge"), "wait", rest, "mail", hour));
  await order.world.clock.advance("30m");
  order.deploy(inOrder("pay", "wait", rest, "mail", hour, "survey"));
  await order.world.clock.advance("1h");
  expect(order.done).toEqual(["charge", "pay", "mail", "survey"]);
});

test("formerly: a success goes before a repetition that has not ended", async () => {
  await using order = await deployed(inOrder("charge", "wait"));
  const retry = { attempts: 9, delay: "1m" } as const;
  const refused = () => Promise.reject(new Error("Paid."));
  order.deploy(inOrder("wait", ({ ctx }) => ctx.step("pay", refused, { retry })));
  await order.wake();
  const giveUp = () => Promise.reject(new Error("No stock."));
  order.deploy(inOrder(named("step", "pay", "charge"), "wait", giveUp));
  await order.world.clock.advance("10m");
  // The record of the repetition is no sign that the handler had got past its error.
  expect(await order.handle.state()).toMatchObject(FAILED);
  expect(order.done).toEqual(["charge"]);
});

test("formerly: a failure that the handler has responded to stays its outcome", async () => {
  const declined = () => Promise.reject(new FinalError("Declined."));
  const pay =
    (options: StepOptions): Code =>
    (kit) =>
      kit.ctx.step("pay", declined, options).then(
        () => kit.step("ship"),
        () => kit.step("apologize"),
      );
  await using order = await deployed(inOrder("charge", "wait"));
  order.deploy(inOrder("wait", pay({}), rest));
  await order.wake();
  order.deploy(inOrder("wait", pay({ formerly: ["charge"] }), rest));
  expect([await order.end(), order.done]).toEqual([SUCCEEDED, ["charge", "apologize"]]);
});

test("formerly: a catch sees the name that its own code has given the step", async () => {
  const charge =
    (name: string, options: StepOptions = {}): Code =>
    async (kit) => {
      const step = kit.ctx.step(name, () => Promise.reject(new FinalError("Declined.")), options);
      const error = await step.catch((error) => error);
      await kit.step(error instanceof StepFailedError && error.step === name ? "invoice" : "other");
    };
  await using order = await deployed(inOrder(charge("charge"), "wait"));
  order.deploy(inOrder(charge("pay", { formerly: ["charge"] }), "wait"));
  await order.wake();
  expect([await order.end(), order.done]).toEqual([SUCCEEDED, ["invoice"]]);
});

test("formerly: each iteration of a loop finds its own name", async () => {
  const pages = (name: (page: number) => [string, ...string[]]) =>
    inOrder(
      named("step", ...name(1)),
      named("step", ...name(2)),
      "wait",
      named("step", ...name(3)),
    );
  await using order = await deployed(pages((page) => [`get ${page}`]));
  order.deploy(pages((page) => [`load ${page}`, `get ${page}`]));
  await order.wake();
  expect([await order.end(), order.done]).toEqual([SUCCEEDED, ["get 1", "get 2", "load 3"]]);
});

/** Races around a step that has no record when they end. */
const RACES: Record<string, (step: Code) => Code> = {
  "a branch of nested races": (step) => (kit) =>
    kit.ctx.race({
      outer: () => kit.ctx.race({ slow: () => step(kit), fast: () => kit.ctx.sleep("nap", "1s") }),
      late: () => rest(kit),
    }),
  "a list": (step) => (kit) => kit.ctx.race([step(kit), kit.ctx.sleep("nap", "1s")]),
  "a step beside it": (step) => async (kit) => {
    const fast = () => kit.ctx.sleep("nap", "1s");
    const beside = [fast(), step(kit)];
    await kit.ctx.race({ fast: () => beside[0], slow: never });
    await Promise.all([beside[1], kit.step("note")]);
  },
};

test.each(Object.keys(RACES))("formerly: a race keeps its record, with %s", async (form) => {
  const race = RACES[form] as (step: Code) => Code;
  await using order = await deployed(
    inOrder(
      race(({ ctx }) => ctx.step("charge", never)),
      "wait",
    ),
  );
  const records = async () => (await order.races()).length;
  const before = await records();
  const pay: Code = ({ ctx }) => ctx.step("pay", () => {}, { formerly: ["charge"] });
  order.deploy(inOrder(race(pay), "wait"));
  await restart(order);
  await order.wake();
  expect(await order.why()).toMatchObject({ code: "succeeded" });
  expect(before).toBeGreaterThan(0);
  expect(await records()).toBe(before);
});

test("formerly: a loser that has never run does not start under its new name", async () => {
  const race =
    (options: { as: string; formerly?: string[] }): Code =>
    (kit) => {
      const quote = kit.ctx.run(kit.slow, undefined);
      return kit.ctx.race([kit.ctx.run(kit.work, quote, options), kit.ctx.sleep("nap", "1s")]);
    };
  await using order = await deployed(inOrder(race({ as: "charge" }), "wait", rest));
  order.deploy(inOrder(race({ as: "pay", formerly: ["charge"] }), "wait", rest));
  await order.wake();
  expect([await order.end(), order.done]).toEqual([SUCCEEDED, []]);
});

test("formerly: a manual retry tries a failed step again with its idempotency key", async () => {
  const ids: string[] = [];
  await using order = await deployed(({ ctx }) =>
    ctx.step("charge", ({ id }) => ids.push(id) && Promise.reject(new FinalError("Timeout."))),
  );
  order.deploy(({ ctx }) => ctx.step("pay", ({ id }) => ids.push(id), { formerly: ["charge"] }));
  expect(await retry(order)).toMatchObject(SUCCEEDED);
  expect(ids).toEqual([ids[0], ids[0]]);
});

test("formerly: a retry from the recorded name repeats the step once", async () => {
  await using order = await deployed(inOrder("load", "charge", "mail"));
  order.deploy(inOrder("load", named("step", "pay", "charge"), "mail", rest));
  await expect(retry(order, { from: "pay" })).rejects.toThrow(/Choose one of "load", "charge"/);
  expect(await retry(order, { from: "charge" })).toEqual(SUCCEEDED);
  expect(order.done).toEqual(["load", "charge", "mail", "pay", "mail"]);
});

test("formerly: rerun repeats a stale step, and keeps the later ones without a pause", async () => {
  await using order = await deployed(inOrder(named("undoable", "hold"), "label", "note", fail));
  const renamed = [named("undoable", "reserve", "hold"), named("step", "print", "label")];
  order.deploy(inOrder(...renamed, "note", "ship"));
  order.done.length = 0;
  await order.world.drive(order.handle.retry({ rerun: ["label"], force: true }));
  await order.world.clock.advance("10s");
  expect(order.done).toEqual(["reserve", "print", "ship"]);
});

test.each(["charge", "pay"])("formerly: a retry from %s ignores the other name", async (from) => {
  await using order = await chargedTwice("step");
  const pay = named("step", "pay", "charge");
  order.deploy(inOrder(pay, "wait", rest));
  await order.end();
  order.deploy(inOrder(pay, ({ ctx }) => ctx.sleep("nap", "1m")));
  expect([await retry(order, { from }), order.done]).toEqual([SUCCEEDED, ["pay"]]);
});

test("formerly: the round after again has only the present name", async () => {
  await using order = await deployed(inOrder("charge", "wait"));
  order.deploy(async (kit) => {
    await inOrder(named("step", "pay", "charge"), "wait")(kit);
    return again(undefined);
  });
  await order.wake();
  const tree = await order.world.drive(order.app.tasks.tree(order.handle.id));
  expect(tree?.steps.map(({ name }) => name)).toEqual(["pay", packed.name]);
  expect(order.done).toEqual(["charge", "pay"]);
});

test("formerly: each input of a chunk finds its own record", async () => {
  const done: string[] = [];
  const version = (name: string, options: StepOptions) =>
    defineTask({
      name: "row",
      async run(row: number, ctx) {
        await ctx.step(name, () => done.push(`${name} ${row}`), options);
        await ctx.sleep("hour", "1h");
      },
    });
  const row = version("charge", {});
  const all = defineTask({
    name: "all",
    run: async (_: undefined, ctx) => (await ctx.map(row, [1, 2], { chunk: 2 })).count,
  });
  await using t = await testApp({ tasks: [all, row] });
  const handle = await all.delay(undefined);
  await t.skip("1m");
  await t.restart({ tasks: [all, version("pay", { formerly: ["charge"] })] });
  await t.until(handle.result());
  expect(done).toEqual(["charge 1", "pay 2"]);
});

const other = defineTask({ name: "other", run() {} });

test.each<[string, Kind, Code]>([
  ["kind", "step", named("child", "pay", "charge")],
  ["number of tasks", "child", named("map", "pay", "charge")],
  ["task", "child", ({ ctx }) => ctx.run(other, undefined, { formerly: ["charge"] })],
])("formerly: another %s still diverges", async (_, kind, code) => {
  const first = inOrder(named(kind, "charge"), "wait");
  await using order = await deployed(first);
  order.deploy(code);
  await order.wake();
  expect((await order.why())?.text).toContain('another type or task for the step "charge"');
  expect((await order.handle.state())?.error?.message).toMatch(/recorded as .* but is now /);
  expect(order.done).toEqual(["charge"]);
});

const pay = named("step", "pay", "charge");
const both = /The steps "\w+" and "\w+" both have the name "charge", counting those in formerly/;

test.each<[string, Code, RegExp]>([
  ["an earlier step", inOrder("charge", pay), both],
  ["a later step", inOrder(pay, "charge"), both],
  ["another former name", inOrder(pay, named("child", "bill", "charge")), both],
  [
    "a step in a race",
    inOrder(pay, (kit) => kit.ctx.race({ own: () => kit.step("charge") })),
    both,
  ],
  ["itself, in a loop", inOrder(pay, pay), /There are two steps named pay\./],
])("formerly: a name must not be that of %s", async (_, code, message) => {
  await using order = await deployed(code);
  const error = { code: "STEP_MISUSED", message: expect.stringMatching(message) };
  expect(await order.end()).toMatchObject({ error });
  expect(order.done).toHaveLength(1);
});

test.each<[unknown, string]>([
  ["charge", 'must be a list of names, as in ["charge"]; got "charge"'],
  [null, 'must be a list of names, as in ["charge"]; got null'],
  [[""], 'must list strings of 1 to 1000 characters; got ""'],
  [[7], "must list strings of 1 to 1000 characters; got 7"],
  [["pay"], `must not list the step's own name; got "pay"`],
  [["bill", "bill"], 'must list a name only once; got "bill"'],
  [[..."abcdefghijk"], "can have at most 10 names; got 11"],
])("formerly: %j is refused", async (given, text) => {
  const options = { formerly: given as string[] };
  const requests: Code[] = [
    ({ ctx }) => ctx.step("pay", () => {}, options),
    ({ ctx }) => ctx.run(other, undefined, { as: "pay", ...options }),
    ({ ctx }) => ctx.map(other, [], { as: "pay", ...options }),
  ];
  for (const request of requests) {
    const task = defineTask({
      name: "order",
      run: (_: undefined, ctx) => request({ ctx } as never),
    });
    await expect(runHandler(task, undefined)).rejects.toMatchObject({
      code: "STEP_MISUSED",
      message: `Correct this call in the workflow order: Step pay: formerly ${text}.`,
    });
  }
});
