import { expect, test } from "vitest";
import { defineSignal, defineTask } from "../../../src/index.ts";
import type { Store } from "../../../src/store/store.ts";
import { createWorld } from "../../support/world.ts";
import { Meter } from "../../system/cost/meter.ts";

const go = defineSignal("go");

/** Cuts a worker off when it first reads signals. Its reads come back before everything else. */
function cutOffAtSignals() {
  const reads = Promise.withResolvers<void>();
  const rest = Promise.withResolvers<void>();
  let isCut = false;
  const decorate = (store: Store) => {
    const meter = new Meter(store, { travel: async () => (isCut ? rest.promise : undefined) });
    meter.range = async (range, options) => {
      isCut ||= range.start.includes("#go/");
      if (isCut) await reads.promise;
      return store.range(range, options);
    };
    meter.get = (key) => store.get(key);
    return meter;
  };
  return { decorate, reads, rest, isCut: () => isCut };
}

test("signals: a lost attempt does not miss a signal that the next one has consumed", async () => {
  await using world = createWorld();
  const winners: string[] = [];
  const child = defineTask({ name: "child", queue: "children", run: () => "child" });
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      const ended = ctx.run(child);
      // This step makes the child start before any signal is read.
      await ctx.step("begin", () => {});
      const signal = ctx.waitFor(go, { timeout: "30s" }).then(() => "signal");
      winners.push(await Promise.race([signal, ended]));
      await ended;
    },
  });
  const network = cutOffAtSignals();
  const lost = await world.app([flow, child], { beat: false, decorate: network.decorate });
  const app = await world.app([flow, child]);
  const handle = await flow.delay(undefined);
  await world.drive(handle.signal(go));
  const worker = lost.createWorker({ queues: ["default"], leaseTtl: "2m" });
  await world.drive(worker.start());
  await world.until(network.isCut);

  const { lease } = (await world.store.get(`worker/${worker.id}`)) ?? {};
  await world.store.revoke(lease as string);
  await world.drive(app.createWorker({ queues: ["default", "children"] }).start());
  await world.drive(handle.result());
  // The timeout makes the lost attempt read its child, too.
  await world.clock.advance(31_000);
  network.reads.resolve();
  await world.clock.advance(1_000);
  network.rest.resolve();
  expect(winners).toEqual(["signal"]);
});
