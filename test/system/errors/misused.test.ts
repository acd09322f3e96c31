/** Calls as people first write them: the error says what comes where. */
import { expect, test } from "vitest";
import { createDashboard } from "../../../src/dashboard/index.ts";
import { defineSignal, defineTask, type TaskContext } from "../../../src/index.ts";
import { createMetrics } from "../../../src/metrics/index.ts";
import { createProbe } from "../../../src/probe/index.ts";
import { createWorld } from "../../support/world.ts";

const other = defineTask({ name: "other", run: () => {} });

/** How JavaScript may call it, whatever the types say. */
type Loose = Record<string, (...given: unknown[]) => Promise<unknown>>;

const STEPS: readonly [call: string, (ctx: Loose) => unknown, message: string][] = [
  ['sleep("1s")', (ctx) => ctx.sleep?.("1s"), 'as in ctx.sleep("wait", "1h"); got "1s"'],
  ['waitFor("go")', (ctx) => ctx.waitFor?.("go"), 'a signal, as in defineSignal("go"); got "go"'],
  [
    'waitFor(go, "1h")',
    (ctx) => ctx.waitFor?.(defineSignal("go"), "1h"),
    'as in { timeout: "1h" }; got "1h"',
  ],
  ["step(work)", (ctx) => ctx.step?.(() => 1), 'a name first, as in ctx.step("charge", () => …)'],
  ['run("other")', (ctx) => ctx.run?.("other"), "ctx.run takes a task first, then its input"],
  ["map(list, task)", (ctx) => ctx.map?.([1], other), "ctx.map takes a task first"],
  [
    "all(one, two)",
    (ctx) => ctx.all?.(Promise.resolve(1), Promise.resolve(2)),
    "as in ctx.all([one, two])",
  ],
];

test.each(STEPS)("misused: ctx.%s says what comes where", async (_call, use, message) => {
  await using world = createWorld();
  const run = async (_: undefined, ctx: TaskContext) => void (await use(ctx as unknown as Loose));
  const task = defineTask({ name: "t", run });
  const app = await world.app([task]);
  await app.createWorker().start();
  const end = await world.drive((await task.delay(undefined)).settle());
  expect(end).toMatchObject({ error: { message: expect.stringContaining(message) } });
});

test("misused: the whole thing where its id or name is meant, a number in an object", async () => {
  await using world = createWorld();
  const app = await world.app([other]);
  const handle = await other.delay();
  await expect(app.tasks.get(handle as never)).rejects.toThrow(/Pass only its id\.$/);
  await expect(app.tasks.enqueue(other as never)).rejects.toThrow(/Pass only its name\.$/);
  const preview = app.schedules.preview({ every: "1h" }, { count: 4 } as never);
  await expect(preview).rejects.toThrow("as in preview(schedule, 4)");
});

test("misused: a task after its app was closed, or before there is one", async () => {
  await using world = createWorld();
  const app = await world.app([other]);
  await app.close();
  await expect(other.delay()).rejects.toMatchObject({
    code: "TASK_UNBOUND",
    message: expect.stringMatching(/^Task other belongs to a closed app/),
  });
  const never = defineTask({ name: "never", run: () => {} });
  await expect(never.delay()).rejects.toThrow("List it in createApp({ tasks: [...] }) first.");
});

type LooseApp = Record<"broker" | "backend" | "tasks", Loose>;
const NOTHING = [] as unknown as [never];

/** What JavaScript may hand over where the parts of the model take objects. */
const PARTS: readonly [call: string, (app: LooseApp) => unknown, message: string][] = [
  ["broker.enqueue(5, {})", (app) => app.broker.enqueue?.(5, {}), "got 5."],
  [
    'handle.reschedule("5m")',
    () => other.handle("x").reschedule("5m" as never),
    'must be { in: "5m" }, { at: date } or "now"; got "5m".',
  ],
  [
    "handle.reschedule()",
    () => other.handle("x").reschedule(undefined as never),
    "; got undefined.",
  ],
  ["tasks.failed(null)", (app) => app.tasks.failed?.(null), "an object of options; got null."],
  ["backend.update()", (app) => app.backend.update?.(undefined, {}), "id must be 1 to 200"],
  ["createMetrics()", () => createMetrics(...NOTHING), "createMetrics needs the app"],
  ["createProbe()", () => createProbe(...NOTHING), "createProbe needs the app"],
  [
    "createDashboard({}, …)",
    () => createDashboard({} as never, { authorize: "local" }),
    "as its first argument; got a value of type Object.",
  ],
];

test.each(PARTS)(
  "misused: %s says what is allowed, and what to do",
  async (_call, use, message) => {
    await using world = createWorld();
    const app = await world.app([other]);
    const call = async () => use(app as unknown as LooseApp);
    const refusal = { code: "INVALID_OPTIONS", message: expect.stringContaining(message) };
    await expect(call()).rejects.toMatchObject(refusal);
  },
);
