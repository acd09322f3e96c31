import { expect, test } from "vitest";
import { again, defineSignal, defineTask } from "../../../src/index.ts";
import { receiptsRange } from "../../../src/task/keys/step-keys.ts";
import { createWorld } from "../../support/world.ts";

const PER_ROUND = 100;
const ROUNDS = 12;

test("signals: a loop keeps 1,000 receipts, which displace no id of a user", async () => {
  await using world = createWorld();
  const tick = defineSignal("tick");
  const counter = defineTask({
    name: "counter",
    async run(round: number, ctx) {
      if (round > ROUNDS) return ctx.step("end", () => round);
      for (let n = 0; n < PER_ROUND; n += 1) await ctx.waitFor(tick, { as: `tick-${n}` });
      return again(round + 1);
    },
  });
  const app = await world.app([counter]);
  const handle = await counter.delay(1);
  await handle.signal(tick, undefined, { id: "first" });
  for (let n = 1; n < ROUNDS * PER_ROUND; n += 1) await handle.signal(tick);
  await world.drive(app.createWorker().start());
  await world.drive(handle.result());

  const { count } = await world.store.range(receiptsRange(handle.id), { count: true });
  expect(count).toBe(1_000);
  // A signal with an unknown id would be refused, because the task has ended.
  await handle.signal(tick, undefined, { id: "first" });
});
