/** The previous release reads and removes a workflow whose steps are numbered. */
import { beforeAll, expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { useThirdLayout } from "../../support/first-layout.ts";
import { HANG_MS } from "../../support/hang.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import { createWorld } from "../../support/world.ts";
import { loadRelease } from "./load-release.ts";

beforeAll(() => buildRelease(PREVIOUS_RELEASE).then(() => {}), 2 * HANG_MS);

test("numbered steps: the previous release shows them, and its Beat removes them", async () => {
  const old = await loadRelease(PREVIOUS_RELEASE);
  await using world = createWorld();
  await useThirdLayout(world.store);
  const { clock, storage, store, drive } = world;
  const send = defineTask({ name: "send", run: (n: number) => n });
  const flow = defineTask({
    name: "flow",
    retention: "10m",
    async run(_: undefined, ctx) {
      for (const n of [1, 2]) {
        await ctx.run(send, n);
        await ctx.step("note", () => n, { undo: () => {} });
        await ctx.sleep("pause", "1m");
      }
    },
  });
  const app = await world.app([flow, send]);
  await drive(app.createWorker({ awake: 0 }).start());
  const handle = await drive(flow.delay(undefined, { id: "looping" }));
  await clock.advance("90s");

  const reader = await drive(old.createApp({ store: storage.open(), clock, logger: false }));
  const { steps = [] } = (await drive(reader.tasks.tree("looping"))) ?? {};
  const names = steps.map(({ name }) => name);
  expect(names).toEqual(["send", "note", "pause", "send#2", "note#2", "pause#2"]);
  const child = await drive(reader.tasks.get(steps[3]?.tasks[0]?.task.id ?? ""));
  expect(child).toMatchObject({ parent: "looping", result: 2 });
  expect((await drive(reader.tasks.why("looping"))).reasons[0].text).toContain("step pause#2");

  await drive(handle.result());
  await drive(app.close());
  const keys = async () => {
    const { entries } = await drive(store.range(prefixRange(""), { limit: 1_000 }));
    return entries.map(({ key }) => key).filter((key) => key.includes("looping"));
  };
  expect((await keys()).join()).toMatch(/note-2-.*send-2-|send-2-.*note-2-/);
  reader.createBeat().start();
  await clock.advance("20m");
  expect(await keys()).toEqual([]);
  await drive(reader.close());
});
