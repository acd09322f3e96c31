/** With `undoIfUnsure`, a step is undone even if its worker dies as the function begins. */
import { describe, expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import type { StepContext } from "../../../src/task/define/steps.ts";
import { holdStore } from "../../support/held-store.ts";
import { laggingStore } from "../../support/lagging-store.ts";
import { dropSessions } from "../../support/sessions.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

describe.each([
  ["a step", {}, {}],
  ["a step with a cost", { limit: { starts: "100/1m", cost: 1 } }, { cost: 1 }],
] as const)("undoIfUnsure: %s whose worker dies at once", (_, limited, paid) => {
  test.each([
    ["cancel", "cancelled"],
    ["totalTimeout", "failed"],
  ])("is undone after a %s", async (cause, state) => {
    await using world = createWorld();
    const link = holdStore(TroubledStore);
    const did: string[] = [];
    const charge = ({ signal }: StepContext) => {
      did.push("charge");
      // The commits that are still on their way are lost.
      link.store.away = true;
      return world.clock.sleep(60_000, signal);
    };
    const undo = () => void did.push("refund");
    const order = defineTask({
      name: "order",
      totalTimeout: "10s",
      ...limited,
      run: (_: undefined, ctx) => ctx.step("charge", charge, { undo, undoIfUnsure: true, ...paid }),
    });
    const lagging = laggingStore(world, { ms: 100 });
    const dying = await world.app([order], { decorate: (store) => lagging(link.decorate(store)) });
    await world.drive(dying.createWorker().start());
    const app = await world.app([order]);
    const task = await world.drive(app.tasks.enqueue("order", undefined));
    await world.until(() => did.length > 0);
    await dropSessions(world);
    if (cause === "cancel") await world.drive(task.cancel());
    else await world.clock.advance(11_000);
    await world.drive(app.createWorker().start());
    expect(await world.drive(task.settle())).toMatchObject({ state });
    expect(did).toEqual(["charge", "refund"]);
  });
});
