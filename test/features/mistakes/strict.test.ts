import { expect, test } from "vitest";
import { InvalidOptionsError } from "../../../src/base/errors.ts";
import { errorOrWarning, userLineIn } from "../../../src/base/events/mistakes.ts";
import { type AppOptions, createApp, defineTask } from "../../../src/index.ts";
import { noteMistakes } from "../../support/mistakes.ts";
import { createWorld } from "../../support/world.ts";

test.each<[AppOptions, string[]]>([
  [{ strict: true }, ["charge"]],
  [{ strict: true, replay: "lenient" }, ["charge", "pay"]],
  [{}, ["charge", "pay"]],
])("strict: after a renamed step, an app with %j has run %j", async (options, expected) => {
  await using world = createWorld();
  const done: string[] = [];
  let name = "charge";
  const order = defineTask({
    name: "order",
    async run(_: undefined, ctx) {
      await ctx.step(name, () => done.push(name));
      await ctx.sleep("wait", "1m");
    },
  });
  const app = await world.app([order], options);
  await world.drive(app.createWorker({ awake: 0 }).start());
  await order.delay(undefined);
  await world.clock.advance("10s");
  name = "pay";
  await world.clock.advance("2m");
  expect(done).toEqual(expected);
});

test("strict: it must be a boolean", async () => {
  const opened = createApp({ store: "memory:", strict: "yes" as never });
  await expect(opened).rejects.toThrow(/^strict must be true or false/);
});

test("mistakes: each place is reported once, or else gets an error under strict", () => {
  using mistakes = noteMistakes();
  const report = (isStrict: boolean, at: string) =>
    errorOrWarning(isStrict, { kind: "test", warning: "Write it so.", at }, InvalidOptionsError);
  for (const at of ["a.ts:1:1", "a.ts:1:1", "a.ts:2:1"]) expect(report(false, at)).toBeUndefined();
  expect(report(true, "a.ts:3:1")).toEqual(new InvalidOptionsError("Write it so."));
  expect(mistakes.seen.map(({ at }) => at)).toEqual(["a.ts:1:1", "a.ts:2:1"]);
});

test("mistakes: the user's line is the first outside of etask, Node and libraries", () => {
  const { origin } = defineTask({ name: "t", run() {} });
  expect(userLineIn(origin)).toMatch(/strict\.test\.ts:\d+:\d+$/);
  const frames = [
    "node:internal/timers:1:2",
    "/app/node_modules/p/i.js:1:2",
    "async /app/a.ts:3:4",
  ];
  expect(userLineIn(frames.map((each) => `    at ${each}`).join("\n"))).toBe("/app/a.ts:3:4");
});
