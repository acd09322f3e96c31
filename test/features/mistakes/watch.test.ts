/** What a worker under `etask worker --watch` shows of replays. */
import { expect, test } from "vitest";
import { WATCHED } from "../../../src/app/app-options.ts";
import { again, createApp, defineTask, type TaskContext } from "../../../src/index.ts";
import { createVirtualClock } from "../../../src/testing/index.ts";
import { noteEvents } from "../../support/events.ts";

const mail = defineTask({ name: "mail", run: (_: number) => {} });
const sender = defineTask({ name: "sender", run: async () => void (await mail.delay(1)) });

type Handler = (round: number, ctx: TaskContext) => Promise<unknown>;

async function runOnce(run: Handler, { watched = true, awakeMs = 0 } = {}) {
  using warnings = noteEvents("etask:task:enqueue-repeated");
  const clock = createVirtualClock();
  const signup = defineTask({ name: "signup", retry: { attempts: 2 }, run });
  const options = { store: "memory:", clock, logger: false, [WATCHED]: watched } as const;
  await using app = await createApp({ ...options, tasks: [signup, sender, mail] });
  await clock.until(app.createWorker({ awake: awakeMs }).start(), "1m");
  const task = await clock.until(signup.delay(1), "1m");
  const result = await clock.until(task.result(), "1m");
  return { result, warnings: [...warnings.seen] };
}

function beforeSleeps(send: (ctx: TaskContext) => Promise<unknown>): Handler {
  return async (_, ctx) => {
    await send(ctx);
    await ctx.sleep("first", "1s");
    await ctx.sleep("second", "1s");
  };
}

const outsideOfStep = beforeSleeps(() => mail.delay(1));

test("--watch: an enqueue that replays repeat gets one warning", async () => {
  const { warnings } = await runOnce(outsideOfStep);
  expect(warnings).toMatchObject([{ name: "signup", enqueued: "mail" }]);
});

test("--watch: other workers do not look for repeated enqueues", async () => {
  expect((await runOnce(outsideOfStep, { watched: false })).warnings).toEqual([]);
});

test.each<[string, Handler]>([
  ["a step", beforeSleeps((ctx) => ctx.step("mail", () => void mail.delay(1)))],
  ["a fixed id", beforeSleeps(() => mail.delay(1, { id: "mail-1" }))],
  ["a child", beforeSleeps((ctx) => ctx.run(sender))],
  [
    "a retry and a new round",
    async (round, ctx) => {
      await ctx.sleep("pause", "1s");
      await mail.delay(round);
      if (round === 1 && ctx.attempt === 1) throw new Error("Try again.");
      return round === 1 ? again(2) : "done";
    },
  ],
])("--watch: an enqueue in %s gets no warning", async (_, run) => {
  expect((await runOnce(run)).warnings).toEqual([]);
});

test("--watch: only --awake 0 shows that a step has assigned an outer variable", async () => {
  const assigns: Handler = async (_, ctx) => {
    let shelf = "none";
    await ctx.step("reserve", () => {
      shelf = "7";
    });
    await ctx.sleep("pause", "1s");
    return shelf;
  };
  expect((await runOnce(assigns, { awakeMs: 5_000 })).result).toBe("7");
  expect((await runOnce(assigns)).result).toBe("none");
});
