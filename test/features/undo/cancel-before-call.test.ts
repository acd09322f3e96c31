import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { createWorld } from "../../support/world.ts";

test("undo: that of a loser runs once if a cancel comes while its start is recorded", async () => {
  await using world = createWorld();
  let isRecording = false;
  class SlowStart extends PassingStore {
    override async commit(parts: readonly Part[]) {
      const results = await this.below.commit(parts);
      const values = parts.flatMap(({ writes }) => writes.map((write) => Object(write).value));
      if (isRecording || !values.some((value) => `${Buffer.from(value ?? "")}`.includes("begun")))
        return results;
      isRecording = true;
      await world.clock.sleep(20);
      return results;
    }
  }
  let undone = 0;
  const undo = () => {
    undone += 1;
  };
  const order = defineTask({
    name: "order",
    run: (_: null, ctx) =>
      ctx.race({
        slow: () => ctx.step("book", () => {}, { undo }).then(() => ctx.sleep("long", "1h")),
        fast: () => ctx.sleep("short", "1s"),
      }),
  });
  const app = await world.app([order], { decorate: (store) => new SlowStart(store) });
  await world.drive(app.createWorker().start());
  const { id } = await order.delay(null);
  const operator = await world.app([]);
  await world.until(() => isRecording);
  await operator.tasks.cancel(id, { grace: 0 });
  await world.clock.advance("30s");
  expect([(await app.tasks.get(id))?.state, undone]).toEqual(["cancelled", 1]);
});
