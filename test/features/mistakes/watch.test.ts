/** What a worker under `etask worker --watch` shows of replays. */
import { expect, test } from "vitest";
import { WATCHED } from "../../../src/app/app-options.ts";
import { createApp, defineTask, type TaskContext } from "../../../src/index.ts";
import { createVirtualClock } from "../../../src/testing/index.ts";

type Handler = (round: number, ctx: TaskContext) => Promise<unknown>;

async function runOnce(run: Handler, { awakeMs = 0 } = {}) {
  const clock = createVirtualClock();
  const signup = defineTask({ name: "signup", retry: { attempts: 2 }, run });
  const options = { store: "memory:", clock, logger: false, [WATCHED]: true } as const;
  await using app = await createApp({ ...options, tasks: [signup] });
  await clock.until(app.createWorker({ awake: awakeMs }).start(), "1m");
  const task = await clock.until(signup.delay(1), "1m");
  return await clock.until(task.result(), "1m");
}

test("--watch: only --awake 0 shows that a step has assigned an outer variable", async () => {
  const assigns: Handler = async (_, ctx) => {
    let shelf = "none";
    await ctx.step("reserve", () => {
      shelf = "7";
    });
    await ctx.sleep("pause", "1s");
    return shelf;
  };
  expect(await runOnce(assigns, { awakeMs: 5_000 })).toBe("7");
  expect(await runOnce(assigns)).toBe("none");
});
