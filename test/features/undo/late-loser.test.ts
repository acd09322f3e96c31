import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";

const go = defineSignal("go");

test.each([300, 8_000])(
  "undo: a race undoes an interrupted step that its loser began after %i ms of its own I/O",
  async (ms) => {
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
            await ctx.step("charge", charge, { undoIfUnsure: true, undo });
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
    expect(did.at(-1)).toBe("refund");
  },
);
