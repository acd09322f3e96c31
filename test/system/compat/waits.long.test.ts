/** Dates and lost callbacks in workflows that the previous release begins or continues. */
import { beforeAll, expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { HANG_MS } from "../../support/hang.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { loadRelease } from "./load-release.ts";

beforeAll(() => buildRelease(PREVIOUS_RELEASE).then(() => {}), 2 * HANG_MS);

const usage = current.defineSignal<string>("usage");

/** One workflow, which each release runs in turn. */
async function openFlow(run: (ctx: current.TaskContext, createdAt: number) => Promise<unknown>) {
  const { clock, random, storage, drive } = createWorld();
  await useThirdLayout(storage.open());
  const shared = { clock, random, logger: false } as const;
  const app = await drive(current.createApp({ store: storage.open(), ...shared, beat: false }));
  const { id } = await drive(app.tasks.enqueue("flow", clock.now()));
  return {
    async runFor(etask: typeof current, time: current.Duration) {
      const flow = etask.defineTask({ name: "flow", run: (at: number, ctx) => run(ctx, at) });
      const own = await drive(etask.createApp({ store: storage.open(), tasks: [flow], ...shared }));
      await drive(own.createWorker({ awake: 0 }).start());
      await clock.advance(time);
      await drive(own.close());
    },
    async sendAfter(time: current.Duration, value: string) {
      await clock.advance(time);
      await drive(app.tasks.signal(id, usage, value));
    },
    state: () => drive(app.tasks.get(id)),
    [Symbol.asyncDispose]: () => drive(app.close()),
  };
}

async function countUsage(ctx: current.TaskContext, createdAt: number) {
  const counted = [];
  for (;;) {
    const end = () => ctx.sleep("end", new Date(createdAt + 600_000));
    const { value } = await ctx.race({ usage: () => ctx.waitFor(usage), end });
    if (value === undefined) return counted;
    counted.push(value);
  }
}

test("a date holds in a workflow that the previous release has begun", async () => {
  await using flow = await openFlow(countUsage);
  await flow.runFor(await loadRelease(PREVIOUS_RELEASE), "1m");
  await flow.sendAfter("1m", "timely");
  await flow.sendAfter("20m", "late");
  await flow.runFor(current, "1m");
  expect(await flow.state()).toMatchObject({ state: "succeeded", result: ["timely"] });
});

test("the previous release ends a stored sleep at its date", async () => {
  await using flow = await openFlow(countUsage);
  await flow.runFor(current, "1m");
  await flow.sendAfter("20m", "late");
  await flow.runFor(await loadRelease(PREVIOUS_RELEASE), "1m");
  expect(await flow.state()).toMatchObject({ state: "succeeded", result: [] });
});

test("a workflow that has caught the error of a lost callback and gone on is not paused", async () => {
  await using flow = await openFlow(async (ctx) => {
    const hook = await ctx.callback("hook");
    await ctx.race([hook.result(), ctx.sleep("pause", "1s")]);
    const code = await hook.result().catch((error) => error.code);
    await ctx.sleep("rest", "2m");
    return code;
  });
  // compat(live, 0.11): later releases pause here, so this history must then be a stored one.
  await flow.runFor(await loadRelease(PREVIOUS_RELEASE), "1m");
  await flow.runFor(current, "2m");
  expect(await flow.state()).toMatchObject({ state: "succeeded", result: "SCOPE_CLOSED" });
});
