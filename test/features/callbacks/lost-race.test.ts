/** `result()` of a callback that has lost a race. */
import { expect, test } from "vitest";
import type { Callback, TaskContext } from "../../../src/index.ts";
import { type Code, deployed } from "../workflows/deployed.ts";
import { outcomeOf } from "./desk.ts";

type Race = (ctx: TaskContext, hook: Callback) => Promise<unknown>;

const RACES: Record<string, Race> = {
  "a list": (ctx, hook) => ctx.race([hook.result(), ctx.sleep("pause", "1s")]),
  "a list, behind the sleep": (ctx, hook) => ctx.race([ctx.sleep("pause", "1s"), hook.result()]),
  "named branches": (ctx, hook) =>
    ctx.race({ hook: () => hook.result(), pause: () => ctx.sleep("pause", "1s") }),
};

/** Races a webhook against a sleep, and polls. `later` takes the place of the second race. */
function polling(race: Race, later: Race, tokens: string[] = []): Code {
  return async ({ ctx, undoable, step }) => {
    const hook = await ctx.callback("hook", { timeout: "1h" });
    tokens.push(hook.token);
    await undoable("submit");
    await race(ctx, hook);
    await step("poll");
    await later(ctx, hook);
    await step("finish");
  };
}

test.each(Object.entries(RACES))("a second race in %s pauses, until a deploy", async (_, race) => {
  const tokens: string[] = [];
  await using order = await deployed(polling(race, race, tokens));
  const { world, app, handle } = order;
  expect((await order.why()).text).toMatch(/paused.*callback hook has lost a race.*Deploy/s);
  expect(await world.drive(outcomeOf(app.callbacks.complete(`${tokens[0]}`)))).toBe("lost-race");

  // A replay pauses again, also after the callback's timeout.
  await world.clock.advance("2h");
  await world.drive(handle.retry());
  await world.clock.advance("10s");
  expect((await order.why()).text).toMatch(/callback hook has lost a race/);
  expect(order.done).toEqual(["submit", "poll"]);

  order.deploy(polling(race, (ctx) => ctx.sleep("pause", "1s")));
  await world.drive(handle.retry());
  expect(await order.end()).toMatchObject({ state: "succeeded" });
  expect(order.done).toEqual(["submit", "poll", "finish"]);
});

test.each<[string, Race]>([
  ["a catch", (_, hook) => hook.result().catch(() => {})],
  ["a step", (ctx, hook) => ctx.step("read", () => hook.result())],
])("%s does not hide the pause, and a cancel runs the undos", async (_, later) => {
  await using order = await deployed(polling(RACES["a list"] as Race, later));
  expect((await order.why()).text).toMatch(/callback hook has lost a race/);
  expect(order.done).toEqual(["submit", "poll"]);
  await order.world.drive(order.handle.cancel());
  expect(await order.end()).toMatchObject({ state: "cancelled" });
  expect(order.done).toEqual(["submit", "poll", "undo submit"]);
});

test("the branch that has lost may still call result(), without a pause", async () => {
  const codes: string[] = [];
  await using order = await deployed(async ({ ctx, step }) => {
    await ctx.race({
      async hook() {
        const hook = await ctx.callback("hook");
        await ctx.sleep("long", "1h").catch(() => {});
        await hook.result().catch(({ code }) => codes.push(code));
      },
      pause: () => ctx.sleep("pause", "100ms"),
    });
    await step("finish");
  });
  expect([codes, order.done]).toEqual([["SCOPE_CLOSED"], ["finish"]]);
});
