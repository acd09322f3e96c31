/** A worker with one release of an order workflow, such as "2" or "2-renamed". Prints effects. */
import { subscribe } from "node:diagnostics_channel";
import { createApp, defineSignal, defineTask } from "../../../src/index.ts";

const [store = "", release = ""] = process.argv.slice(2);
const [version, bug] = release.split("-");

const packed = defineSignal("packed");
const charge = defineTask({ name: "charge", run: (id: number) => console.log(`charge ${id}`) });

const order = defineTask({
  name: "order",
  async run(id: number, ctx) {
    const effect = (name: string) => () => console.log(`${name} ${id}`);
    // Each version has replaced the step that charges.
    let provider = Number(version);
    while (provider > 1 && !ctx.since(`provider-${provider}`)) provider -= 1;
    const step = bug === "renamed" ? "bill" : `charge-${provider}`;
    try {
      if (bug === "throws") throw new TypeError("total is not a function");
      if (bug === "child") await ctx.run(charge, id, { as: step });
      else await ctx.step(step, effect("charge"), { undo: effect("refund") });
    } catch {
      return ctx.step("refund", effect("refund"));
    }
    await ctx.waitFor(packed);
    await ctx.step("ship", effect("ship"));
  },
});

subscribe("etask:worker:started", () => console.log("started"));
subscribe("etask:task:paused", () => console.log("paused"));

const app = await createApp({ store, tasks: [order, charge], logger: false });
await app.createWorker({ release, awake: 0, leaseTtl: "60s", drain: "5m" }).run();
await app.close();
