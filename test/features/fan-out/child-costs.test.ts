/** What workers read and decode for child tasks. */
import { expect, test, vi } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import { defineTask } from "../../../src/index.ts";
import type { Store } from "../../../src/store/store.ts";
import { createWorld } from "../../support/world.ts";
import { DistantStore } from "../../system/cost/distant-store.ts";

test("a chain of slow links reads its parent's progress once", async () => {
  await using world = createWorld();
  const step = defineTask<unknown>({ name: "step", run: () => world.clock.sleep(3_000) });
  const whole = chain(step, step, step, step, step);
  const calls: string[] = [];
  const onCall = (call: string) => calls.push(call);
  const decorate = (store: Store) =>
    new DistantStore(store, { clock: world.clock, roundTripMs: 2, onCall });
  const app = await world.app([step], { decorate });
  await world.drive(app.createWorker().start());
  await world.app([step, whole]);
  const handle = await whole.delay(undefined, { id: "t" });
  await world.clock.advance(14_000);
  expect((await handle.state()).progress?.percent).toBe(80);
  const reads = calls.filter((call) => /^read task\/t#(state|progress)$/.test(call));
  expect(reads).toEqual(["read task/t#state", "read task/t#progress"]);
});

test("a map reads its results without decoding its inputs", async () => {
  await using world = createWorld();
  const parse = vi.spyOn(JSON, "parse");
  const item = defineTask({ name: "item", run: (text: string) => text.length });
  const map = defineTask({
    name: "map",
    run: async (_: null, ctx) => {
      const results = await ctx.map(item, ["first input", "second input"]);
      parse.mockClear();
      return results.toArray();
    },
  });
  const app = await world.app([item, map]);
  await app.createWorker().start();
  expect(await world.drive((await map.delay(null)).result())).toEqual([11, 12]);
  const parsed = parse.mock.calls.map(([text]) => text);
  parse.mockRestore();
  expect(parsed.filter((text) => text.includes('"result":11'))).toHaveLength(1);
  expect(parsed.filter((text) => text.includes("first input"))).toEqual([]);
});
