/** What 0.4.0 left half-way, in a store of layout 2, finishes without repeating a step. */
import { expect, test } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import * as etask from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { CODEC_KEY, defineHalfWay040 } from "./half-way-040-tasks.ts";
import { restore } from "./left-records.ts";

async function openLeft() {
  const world = createWorld(2);
  const before = await restore(world, "dcff73f7");
  await world.clock.advance("10s");
  const effects: string[] = [];
  const did = (effect: string) => effects[effects.push(effect) - 1] ?? "";
  const defined = defineHalfWay040(etask, { did, isRepaired: true });
  const app = await world.app(defined.tasks, { codec: encrypt({ keys: [CODEC_KEY] }) });
  return {
    ...{ ...defined, world, app, before },
    serve: (...queues: string[]) => world.drive(app.createWorker({ queues }).start()),
    end: async (id: string) => (await world.drive(app.tasks.handle(id).settle())).state,
    effectsOf: (pattern: RegExp) => effects.filter((effect) => pattern.test(effect)).sort(),
    [Symbol.asyncDispose]: world[Symbol.asyncDispose],
  };
}

test("stored by 0.4.0: tags, a stream, a callback and an encrypted input open", async () => {
  await using left = await openLeft();
  const { app, world, words } = left;
  const { items } = await app.tasks.list({ tag: "flow:cart" });
  expect(items.map(({ id }) => id).sort()).toEqual(["blocked", "hasty"]);
  await left.serve("default", "slow");
  const chunks: string[] = [];
  const follow = async () => {
    for await (const event of app.tasks.handle("approval").stream(words)) {
      if (event.type !== "chunk" || chunks.push(event.value) > 1) continue;
      await app.callbacks.complete(event.value, "yes");
    }
  };
  await world.drive(follow());
  expect(chunks.slice(1)).toEqual(["yes, thanks"]);
  expect(await world.drive(app.tasks.handle("secret").result())).toBe("secret payout");
});

test.each(["from", "loop"])("stored by 0.4.0: %s cancels its forgotten, open tasks", async (id) => {
  await using left = await openLeft();
  expect(await left.app.tasks.get(`${id}/payout.00000`)).toMatchObject({ state: "pending" });
  await left.serve("default");
  await left.world.clock.advance("10s");
  await left.serve("slow");
  expect(await left.end(id)).toBe("succeeded");
  expect(left.effectsOf(new RegExp(`^${id}`))).toEqual([`${id} new 1`, `${id} new 2`]);
});

test("stored by 0.4.0: a step keeps its key, and an undo and a budget continue", async () => {
  await using left = await openLeft();
  await left.serve("default");
  await left.world.clock.advance("1m");
  expect(left.effectsOf(/^(budgeted|key|refund)/)).toEqual([]);
  left.world.clock.leap(3_600_000);
  const ends = [await left.end("order"), await left.end("trip"), await left.end("budgeted-2")];
  expect(ends).toEqual(["succeeded", "failed", "succeeded"]);
  // The workflow was retried with the input b, under which the step was tried once.
  const key = left.before.findLast((effect) => effect.startsWith("key"));
  expect(left.effectsOf(/^(reserve|key|charge|book|refund)/)).toEqual(["charge b", key, "refund"]);
});

test("stored by 0.4.0: unread signals are delivered once, and their ids are known", async () => {
  await using left = await openLeft();
  const { app, world, item } = left;
  await world.drive(app.tasks.retry("blocked"));
  await world.drive(app.tasks.signal("blocked", item, "tea", { id: "event-1" }));
  await left.serve("default");
  await world.clock.advance("2m");
  expect(left.effectsOf(/buys/)).toEqual(["blocked buys tea", "late buys milk"]);
  expect(
    world.storage.range({ start: "mail/blocked#item", end: "mail/blocked#j" }, {}),
  ).toMatchObject({ entries: [] });
});

test("stored by 0.4.0: a retry with another input whose caller died can be repeated", async () => {
  await using left = await openLeft();
  const { app, world } = left;
  await left.serve("default", "slow");
  await world.clock.advance("2m");
  await expect(world.drive(app.tasks.retry("died"))).rejects.toMatchObject({
    code: "TASK_NOT_FOUND",
  });
  await world.drive(app.tasks.retry("died", { input: "revived" }));
  expect(await left.end("died")).toBe("succeeded");
  expect(left.effectsOf(/^(died|revived)/)).toEqual(["revived new 1", "revived new 2"]);
});
