import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";

const go = defineSignal("go");

test.each([
  { ms: 300, undoIfUnsure: true, effects: ["charge", "charge", "refund"] },
  { ms: 8_000, undoIfUnsure: true, effects: ["charge", "charge", "refund"] },
  { ms: 300, undoIfUnsure: false, effects: ["charge"] },
])(
  "undo: a loser's step is interrupted after $ms ms of its own I/O; undoIfUnsure: $undoIfUnsure",
  async ({ ms, undoIfUnsure, effects }) => {
    await using world = createWorld();
    const did: string[] = [];
    const charge = () => {
      did.push("charge");
      return new Promise(() => {});
    };
    const flow = defineTask({
      name: "flow",
      run: (_: undefined, ctx) =>
        ctx.race({
          signal: () => ctx.waitFor(go),
          async pay() {
            await world.clock.sleep(ms);
            const undo = () => void did.push("refund");
            if (undoIfUnsure) await ctx.step("charge", charge, { undoIfUnsure, undo });
            else await ctx.step("charge", charge, { undo });
          },
        }),
    });
    const app = await world.app([flow]);
    const first = app.createWorker({ awake: "1h", drain: "10ms" });
    await first.start();
    const task = await flow.delay(undefined);
    await world.until(() => did.includes("charge"));
    await world.drive(first.stop());
    await task.signal(go);
    await app.createWorker({ awake: "1h" }).start();
    expect(await world.drive(task.settle())).toMatchObject({ state: "succeeded" });
    expect(did).toEqual(effects);
  },
);
