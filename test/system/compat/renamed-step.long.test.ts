/** A renamed step in a store that the previous release shares. */
import { beforeAll, expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { HANG_MS } from "../../support/hang.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { loadRelease } from "./load-release.ts";

beforeAll(() => buildRelease(PREVIOUS_RELEASE).then(() => {}), 2 * HANG_MS);

test("formerly: the previous release's pause is explained, and a rollback to it works", async () => {
  const old = await loadRelease(PREVIOUS_RELEASE);
  const { clock, random, storage, drive } = createWorld();
  await useThirdLayout(storage.open());
  const done: string[] = [];
  const start = async (etask: typeof current, release: string, name: string, options = {}) => {
    const order = etask.defineTask({
      name: "order",
      async run(_: undefined, ctx) {
        await ctx.sleep("first", "1h");
        const undo = () => done.push("refund");
        await ctx.step(name, () => done.push(name), { undo, ...options });
        await ctx.sleep("second", "1h");
        await ctx.step("ship", () => done.push("ship"));
        await ctx.sleep("third", "1h");
        throw new etask.FinalError("Returned.");
      },
    });
    const shared = { clock, random, tasks: [order], logger: false, replay: "strict" } as const;
    const app = await drive(etask.createApp({ store: storage.open(), ...shared }));
    await drive(app.createWorker({ release, awake: 0 }).start());
    return app;
  };
  const runFor = async (app: current.App, time: current.Duration) => {
    await clock.advance(time);
    await drive(app.close());
  };
  const reader = await drive(current.createApp({ store: storage.open(), clock, logger: false }));
  const first = await start(old, "v1", "charge");
  await drive(first.tasks.enqueue("order", undefined, { id: "o" }));
  await runFor(first, "90m");
  await runFor(await start(old, "v2", "pay"), "35m");
  const { reasons } = await drive(reader.tasks.why("o"));
  expect(reasons[0].text).toMatch(/release "v2" .* "pay" .* "charge"\. .*formerly: \["charge"\]/);
  expect(reasons[0].text).not.toMatch(/--accept-code/);
  await runFor(await start(current, "v3", "pay", { formerly: ["charge"] }), "5m");
  expect(done).toEqual(["charge", "ship"]);
  await runFor(await start(old, "v1", "charge"), "61m");
  expect(done).toEqual(["charge", "ship", "refund"]);
  expect(await drive(reader.tasks.get("o"))).toMatchObject({ error: { message: "Returned." } });
  await drive(reader.close());
});
