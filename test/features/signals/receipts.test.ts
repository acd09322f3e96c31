import { expect, test } from "vitest";
import { again, defineSignal, defineTask } from "../../../src/index.ts";
import type { KeyRange } from "../../../src/store/store.ts";
import { receiptsRange, signalIdsRange } from "../../../src/task/keys/step-keys.ts";
import { createWorld } from "../../support/world.ts";

test("signals: a loop keeps the receipts of 15 minutes and eight more, and all ids", async () => {
  await using world = createWorld();
  const reading = defineSignal("reading");
  const device = defineTask({
    name: "device",
    async run(_: undefined, ctx) {
      await ctx.waitFor(reading);
      return again(undefined);
    },
  });
  const app = await world.app([device], { beat: false });
  await world.drive(app.createWorker().start());
  const handle = await device.delay(undefined);
  const send = async (count: number, prefix?: string) => {
    for (let n = 0; n < count; n += 1) {
      await handle.signal(reading, undefined, prefix ? { id: `${prefix}-${n}` } : {});
    }
    await world.clock.advance("1s");
  };
  const countOf = async (range: KeyRange) =>
    (await world.store.range(range, { count: true })).count;

  await send(20);
  await send(12, "event");
  await world.clock.advance("14m");
  await send(8);
  expect(await countOf(receiptsRange(handle.id))).toBe(28);

  await world.clock.advance("2m");
  await send(8);
  expect(await countOf(receiptsRange(handle.id))).toBe(8 + 16);
  expect(await countOf(signalIdsRange(handle.id))).toBe(12);
});
