import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { createWorld, type World } from "../../support/world.ts";

const scanTask = () =>
  defineTask({ name: "scan", unique: (disk: string) => disk, run: (disk: string) => disk });

function overwrite({ store }: World, key: string, value = "{") {
  return store.commit([{ guards: [], writes: [put(key, Buffer.from(value))] }]);
}

const refusal = (text: RegExp) => ({
  code: "RECORD_MALFORMED",
  message: expect.stringMatching(text),
});

test.each([{}, { in: "1m" }] as const)(
  "remove: a task with a damaged spec is refused, and its advice frees it (%j)",
  async (options) => {
    await using world = createWorld();
    const scan = scanTask();
    const app = await world.app([scan]);
    await scan.delay("sda", { id: "scan-1", ...options });
    await overwrite(world, "task/scan-1#spec");
    await expect(app.tasks.remove("scan-1")).rejects.toMatchObject(refusal(/Start a worker/));

    await world.drive(app.createWorker().start());
    await world.clock.advance("2m");
    await expect(app.tasks.remove("scan-1")).rejects.toMatchObject(refusal(/It has ended/));
    expect(await world.drive((await scan.delay("sda")).result())).toBe("sda");
  },
);

test.each([
  ["state", "{", /another id and another unique key/],
  ["spec", '{"v":999}', /newer etask/],
])("remove: an unreadable %s is refused, and a bulk removal goes on", async (part, value, text) => {
  await using world = createWorld();
  const scan = scanTask();
  const app = await world.app([scan]);
  for (const n of [0, 1, 2]) await scan.delay(`sd${n}`, { id: `scan-${n}` });
  await overwrite(world, `task/scan-1#${part}`, value);
  await expect(app.tasks.remove("scan-1")).rejects.toMatchObject(refusal(text));
  expect((await scan.delay("sdx", { id: "other", in: "1h" })).created).toBe(true);
  const { ids } = await app.tasks.removeMany({ name: "scan", state: "pending" });
  expect(ids.toSorted()).toEqual(["scan-0", "scan-2"]);
  expect(await app.tasks.remove("scan-0")).toBe(false);
});
