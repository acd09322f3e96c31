import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { troubledApp, writtenKeys } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

const note = defineSignal<string>("note");

test.for(["before", "after"] as const)(
  "signals: each arrives once if its worker dies just %s the commit that consumes one",
  async (at) => {
    await using world = createWorld();
    const flow = defineTask({
      name: "flow",
      run: async (_: undefined, ctx) => [
        await ctx.waitFor(note, { as: "first", timeout: "1m" }),
        await ctx.waitFor(note, { as: "second", timeout: "1m" }),
      ],
    });
    const { app: doomed, store } = await troubledApp(world, [flow], { beat: false });
    const app = await world.app([flow]);
    const handle = await flow.delay(undefined);
    for (const text of ["one", "two"]) await world.drive(handle.signal(note, text));
    store.trouble = (parts) => {
      if (!writtenKeys(parts).some((key) => key.startsWith(`mail/${handle.id}#note/`))) return;
      store.away = true;
      return { at, error: new StoreUnavailableError("The process is dead.", "unknown") };
    };
    await world.drive(doomed.createWorker({ leaseTtl: "5s" }).start());
    await world.until(() => store.away);
    await world.drive(app.createWorker().start());
    expect(await world.drive(handle.result())).toEqual(["one", "two"]);
  },
);
