/** An error with `noAlert` is no finding, and hides none. */
import { expect, test } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import { readAlerting } from "../../../src/diagnosis/routine-failures.ts";
import {
  type AlertPost,
  type AppOptions,
  defineTask,
  FinalError,
  type TaskView,
} from "../../../src/index.ts";
import { createMetrics } from "../../../src/metrics/index.ts";
import { put } from "../../../src/store/part.ts";
import { RepeatedReads } from "../../../src/store/repeated-reads.ts";
import { useSmallSamples } from "../../../src/store/sampling.ts";
import { OutcomeUnknownError } from "../../../src/task/failure.ts";
import { failedKey, failedRange } from "../../../src/task/keys/keyspace.ts";
import { withoutPayloads } from "../../../src/task/read/without-payloads.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld, type World } from "../../support/world.ts";

const marked = (error: Error, fields: object = {}) =>
  Object.assign(error, { noAlert: true }, fields);
const ERRORS = {
  declined: () => new FinalError("declined", { noAlert: true }),
  broken: () => new FinalError("broken"),
  later: () => marked(new Error("no funds yet"), { code: "card_error" }),
  down: () => Object.assign(new Error("the bank is down"), { code: "card_error" }),
  unknown: () => marked(new Error("no", { cause: new OutcomeUnknownError({ id: "t" }, "it") })),
  cutOff: () => new OutcomeUnknownError({ id: "t" }, "its worker was lost"),
  wrapped: () => new Error("no ledger", { cause: marked(new Error("declined")) }),
};
type Kind = keyof typeof ERRORS;

async function setup(world: World, attempts = 1, options: Partial<AppOptions> = {}) {
  const effects: string[] = [];
  const pay = (kind: Kind) => {
    throw ERRORS[kind]();
  };
  const retry = { attempts, backoff: "constant", delay: "20s" } as const;
  const charge = defineTask({ name: "charge", retry, run: pay });
  const inStep = defineTask({
    name: "in-step",
    onFailed: () => void effects.push("hook"),
    async run(kind: Kind, ctx) {
      await ctx.step("reserve", () => 1, { undo: () => void effects.push("undo") });
      await ctx.step("pay", () => pay(kind), { retry });
    },
  });
  const workflows = [
    defineTask({ name: "in-child", run: (kind: Kind, ctx) => ctx.run(inStep, kind) }),
    defineTask({ name: "in-map", run: (kinds: Kind[], ctx) => ctx.map(charge, kinds) }),
    defineTask({
      name: "in-chunk",
      run: (kinds: Kind[], ctx) => ctx.map(charge, kinds, { chunk: 2 }),
    }),
    defineTask({
      name: "in-branches",
      async run(kinds: Kind[], ctx) {
        const steps = kinds.map((kind) => ctx.step(kind, () => pay(kind), { retry }));
        await Promise.allSettled(steps);
        await Promise.all(steps);
      },
    }),
    ...(["steps", "children", "functions"] as const).map((form) =>
      defineTask({
        name: `unawaited-${form}`,
        async run([awaited, other]: [Kind, Kind], ctx) {
          const start = {
            steps: () => ctx.step("other", () => pay(other), { retry }),
            children: () => ctx.run(charge, other),
            functions: async () => await ctx.run(charge, other),
          };
          const branch = start[form]();
          await ctx.sleep("later", "1s");
          await ctx.step("pay", () => pay(awaited), { retry });
          await branch;
        },
      }),
    ),
    defineTask({
      name: "translated",
      run: (kind: Kind, ctx) => ctx.run(charge, kind).catch(() => pay("declined")),
    }),
    defineTask({
      name: "in-undo",
      async run(kind: Kind, ctx) {
        await ctx.step("reserve", () => 1, { undo: () => pay(kind), undoRetry: { attempts: 1 } });
        pay(kind);
      },
    }),
    defineTask({
      name: "in-line",
      limit: { running: 1, key: () => "account" },
      retry,
      run: pay,
    }),
  ];
  const posts: string[] = [];
  const alerts = { send: ({ text }: AlertPost) => void posts.push(text) };
  const app = await world.app([charge, inStep, ...workflows], { beat: true, alerts, ...options });
  await world.drive(app.createWorker({ idle: false, concurrency: 50 }).start());
  const fail = async (name: string, input: Kind | Kind[], count = 1) => {
    const ids: string[] = [];
    for (let n = 0; n < count; n += 1) {
      ids.push((await world.drive(app.tasks.enqueue(name, input))).id);
    }
    await world.clock.advance("2s");
    return ids;
  };
  const findings = (see?: (task: TaskView) => TaskView) =>
    world.drive(diagnose(app.store, world.clock, see && { see }));
  return { app, charge, effects, posts, fail, findings };
}

test.each([
  ["plain", {}],
  ["encrypted", { codec: encrypt({ keys: [Buffer.alloc(32)] }) }],
])(
  "routine errors: tasks retry, fail, undo and are listed, without a finding: %s",
  async (_, options) => {
    await using world = createWorld();
    const { app, effects, posts, fail, findings } = await setup(world, 5, options);
    using metrics = createMetrics(app, { clock: world.clock });
    const ids: string[] = [];
    for (const kind of ["declined", "later"] as const) {
      for (const name of ["charge", "in-step", "in-child", "in-line"]) {
        ids.push(...(await fail(name, kind, 3)));
      }
      for (const name of ["in-map", "in-chunk"])
        ids.push(...(await fail(name, [kind, kind, kind])));
    }
    const severities = new Set<string | undefined>();
    for (let n = 0; n < 6; n += 1) {
      expect(await findings()).toEqual([]);
      for (const id of ids) severities.add((await app.tasks.why(id)).reasons[0].severity);
      await world.clock.advance("35s");
    }
    expect(posts).toEqual([]);
    expect([...severities]).toEqual([undefined]);
    const { items } = await app.tasks.failed();
    expect(items.map(({ id }) => id).toSorted()).toEqual(ids.toSorted());
    expect(effects.toSorted()).toEqual([...Array(12).fill("hook"), ...Array(12).fill("undo")]);
    const text = await metrics.text();
    expect(text).toContain(
      'etask_attempts_total{queue="default",task="in-line",outcome="failed"} 6',
    );
    expect(text).toContain('etask_routine_failures_total{queue="default",task="in-line"} 6');
  },
);

test.each<[string, Kind | Kind[], string]>([
  ["charge", "wrapped", "failed"],
  ["charge", "unknown", "outcome-unknown"],
  ["in-undo", "declined", "undo-failed"],
  ["in-map", ["declined", "broken"], "failed"],
  ["in-chunk", ["declined", "broken"], "failed"],
  ["in-map", ["declined", "cutOff"], "outcome-unknown"],
  ["in-branches", ["declined", "cutOff"], "failed"],
  ["unawaited-steps", ["declined", "broken"], "failed"],
  ["unawaited-children", ["declined", "broken"], "failed"],
  ["unawaited-functions", ["declined", "broken"], "failed"],
])("routine errors: %s with %j remains a finding", async (name, input, code) => {
  await using world = createWorld();
  const { app, fail, findings } = await setup(world);
  const [id = ""] = await fail(name, input);
  expect((await findings()).map((each) => each.code)).toContain(code);
  expect((await app.tasks.why(id)).reasons[0].severity).toBe("high");
});

test.each<[string, Kind | Kind[]]>([
  ["translated", "broken"],
  ["unawaited-steps", ["declined", "declined"]],
  ["unawaited-children", ["declined", "declined"]],
  ["unawaited-functions", ["declined", "declined"]],
])("routine errors: %s with %j is no finding", async (name, input) => {
  await using world = createWorld();
  const { app, fail, findings } = await setup(world);
  const [id = ""] = await fail(name, input);
  expect([(await app.tasks.get(id))?.state, await findings()]).toEqual(["failed", []]);
});

test("routine errors: the last post leaves them out, also after they have stopped", async () => {
  await using world = createWorld();
  const { posts, fail } = await setup(world);
  await fail("charge", "down");
  await fail("charge", "later", 5);
  await world.clock.advance("2m");
  await fail("charge", "down");
  await world.clock.advance("20m");
  expect(posts.at(-1)).toMatch(/2 tasks are still failed.*--error code:card_error/s);
});

test("routine errors: their retries hide no others, in the index or in a workflow", async () => {
  await using world = createWorld();
  const { posts, fail } = await setup(world, 20);
  await fail("charge", "later", 400);
  await fail("charge", "down");
  await fail("in-branches", ["later", "down"]);
  await world.clock.advance("70s");
  expect(posts.join()).toMatch(/\b1 charge task is waiting for a retry/);
  expect(posts.join()).toMatch(/\b1 in-branches task is waiting for a retry/);
});

test.each([
  ["declined", "broken"],
  ["later", "down"],
] as const)(
  "routine errors: %s neither hides %s, nor is retried with it",
  async (routine, real) => {
    await using world = createWorld();
    const { app, charge, posts, fail, findings } = await setup(world);
    const decline = async (count: number) => {
      await world.drive(charge.delayMany(Array(count).fill(routine)));
      await world.clock.advance("20s");
    };
    await decline(5);
    await fail("charge", real);
    await decline(1_050);
    await fail("charge", real);
    await decline(150);
    await world.clock.advance("30s");
    expect(posts).toHaveLength(1);
    const [finding, ...others] = await findings();
    expect([finding?.headline, others]).toEqual([expect.stringMatching(/^2 charge tasks/), []]);
    const [blind] = await findings(withoutPayloads);
    for (const fix of [finding?.fix, blind?.fix ?? finding?.fix]) {
      if (fix?.action !== "retryMany") expect.unreachable();
      const { items } = await world.drive(app.tasks.list(fix.filter));
      expect(items.map(({ input }) => input)).toEqual([real, real]);
    }
    await world.clock.advance("17m");
    expect(posts.at(-1)).toContain("2 tasks are still failed");
  },
);

test("routine errors: a stretch of them is read once, and again if it has changed", async () => {
  await using world = createWorld();
  const write = (at: number, noAlert: boolean) => {
    const error = { name: "Error", message: "", noAlert };
    const letter = encodeRecord({ name: "charge", reason: "error", attempt: 1, error });
    return world.store.commit([{ guards: [], writes: [put(failedKey("q", at, "t"), letter)] }]);
  };
  for (let n = 1; n <= 3_000; n += 1) await write(2 * n, n !== 1_500);
  const view = new RepeatedReads(world.store);
  const read = async () => {
    view.beginRound();
    const { entries, more } = await readAlerting(view, failedRange("q"), 16);
    return [entries.map(({ key }) => key), more];
  };
  const keys = [failedKey("q", 3_000, "t"), failedKey("q", 5_001, "t")];
  expect(await read()).toEqual([keys.slice(0, 1), false]);
  expect(await read()).toEqual([keys.slice(0, 1), false]);
  expect(view.receivedBytes).toBeLessThan(2_000);
  await write(5_001, false);
  expect(await read()).toEqual([keys, false]);
});

test("routine errors: a periodic check reads a burst of them in parts", async () => {
  await using world = createWorld();
  const letters = Array.from({ length: 3_001 }, (_, n) => {
    const error = { name: "Error", message: "", noAlert: n < 3_000 };
    const letter = encodeRecord({ name: "charge", reason: "error", attempt: 1, error });
    return put(failedKey("q", n, "t"), letter);
  });
  for (const letter of letters) await world.store.commit([{ guards: [], writes: [letter] }]);
  const view = new RepeatedReads(world.store);
  const found: number[] = [];
  for (let round = 0; round < 4; round += 1) {
    view.beginRound();
    useSmallSamples(view);
    found.push((await readAlerting(view, failedRange("q"), 1_000)).entries.length);
  }
  expect(found).toEqual([0, 0, 0, 1]);
});
