import { expect, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import { type App, defineSchedule, defineTask, type TaskContext } from "../../../src/index.ts";
import { runHandler } from "../../../src/testing/run-handler.ts";
import { noteMistakes } from "../../support/mistakes.ts";
import { createWorld } from "../../support/world.ts";

type Retry = { readonly delay: "1s"; readonly attempts?: number };

const run = () => 1;
const mail = defineTask({ name: "mail", retry: { attempts: 5 }, run });
const plain = defineTask({ name: "plain", run: (_: unknown) => 1 });
const POLICIES: Retry[] = [{ delay: "1s", attempts: 1 }, { delay: "1s" }];
const WARNING = { kind: "no-attempts", at: expect.stringContaining("entrances.test.ts") };

test.each<[string, (retry: Retry, app: App) => Promise<unknown>]>([
  ["delay", (retry) => mail.delay(undefined, { retry })],
  ["delayMany", (retry) => mail.delayMany([undefined, undefined], { retry })],
  ["a call by name", (retry, app) => app.tasks.enqueue("other", 1, { retry })],
  ["derive", (retry) => mail.derive({ retry }).delay()],
  ["a chain", (retry) => chain(plain, plain).derive({ retry }).delay(undefined)],
  ["a queue", (retry, app) => app.queues.set("mail", { retry })],
  ["runHandler", (retry) => runHandler(defineTask({ name: "t", retry, run }))],
])("entrances: %s warns of retry without attempts", async (_what, call) => {
  await using world = createWorld();
  const app = await world.app([mail, plain]);
  for (const retry of POLICIES) {
    using mistakes = noteMistakes();
    await world.drive(call(retry, app));
    expect(mistakes.seen).toMatchObject(retry.attempts ? [] : [WARNING]);
  }
});

test.each<[string, (retry: Retry, ctx: TaskContext) => Promise<unknown>]>([
  ["ctx.step", (retry, ctx) => ctx.step("s", run, { retry })],
  ["undoRetry", (undoRetry, ctx) => ctx.step("s", run, { undo: run, undoRetry })],
  ["ctx.run", (retry, ctx) => ctx.run(mail, undefined, { retry })],
  ["ctx.map", (retry, ctx) => ctx.map(mail, [undefined], { retry })],
])("entrances: %s warns of retry without attempts", async (_what, call) => {
  await using world = createWorld();
  const flow = defineTask({
    name: "flow",
    run: async (retry: Retry, ctx) => void (await call(retry, ctx)),
  });
  const app = await world.app([mail, flow]);
  await world.drive(app.createWorker().start());
  for (const retry of POLICIES) {
    using mistakes = noteMistakes();
    await world.drive(flow.delay(retry).then((handle) => handle.result()));
    expect(mistakes.seen).toMatchObject(retry.attempts ? [] : [WARNING]);
  }
});

test("entrances: a schedule warns of what a call warns of or refuses", async () => {
  await using world = createWorld();
  using mistakes = noteMistakes();
  const options = { task: mail, every: "1h" } as const;
  const app = await world.app([mail]);
  await world.drive(app.schedules.create("right", { ...options, retry: { attempts: 2 } }));
  // An edit keeps the stored attempts.
  await world.drive(app.schedules.edit("right", { retry: { delay: "1s" } }));
  expect(mistakes.seen).toEqual([]);
  const mistaken = { retry: {}, whileDrained: true };
  const wrong = defineSchedule({ name: "wrong", ...options, ...(mistaken as object) });
  await world.app([mail], { schedules: [wrong] });
  expect(new Set(mistakes.seen.map(({ kind }) => kind))).toEqual(
    new Set(["no-attempts", "ignored-option"]),
  );
});

test("guesses: the error names the right form", async () => {
  await using world = createWorld();
  const app = await world.app([mail]);
  const delay = { delay: "1s" } as never;
  const inHandler = (work: (ctx: TaskContext) => Promise<unknown>) =>
    runHandler(defineTask({ name: "t", run: (_: undefined, ctx) => work(ctx) }), undefined);
  await expect(mail.delay(undefined, delay)).rejects.toThrow('write in: "5s"');
  await expect(inHandler((ctx) => ctx.step("s", run, delay))).rejects.toThrow("ctx.sleep");
  await expect(inHandler((ctx) => ctx.waitFor("paid" as never))).rejects.toThrow(
    'defineSignal("paid")',
  );
  const watch = async () =>
    app.tasks
      .watch("order-7" as never)
      [Symbol.asyncIterator]()
      .next();
  await expect(watch()).rejects.toThrow(".watch()");
});
