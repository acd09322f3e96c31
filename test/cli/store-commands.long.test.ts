import { expect, test, vi } from "vitest";
import { del, put, type Write } from "../../src/store/part.ts";
import { useFirstLayout } from "../support/first-layout.ts";
import { jsonLines, makePlace, PROCESSES_MS } from "./command.ts";

vi.setConfig({ testTimeout: PROCESSES_MS });

const write = (place: Awaited<ReturnType<typeof makePlace>>, ...writes: Write[]) =>
  place.within((app) => app.store.commit([{ guards: [], writes }]));

test("store upgrade: refuses while a node is older, and warns about producers", async () => {
  await using place = await makePlace();
  await place.within(({ store }) => useFirstLayout(store));
  await write(place, put("node/n", Buffer.from('{"v":1,"host":"h","labels":{},"at":0}')));
  const refused = await place.etask("store", "upgrade");
  expect(refused).toMatchObject({ code: 1, stdout: expect.stringContaining("node n on h") });
  await write(place, del("node/n"));
  expect((await place.etask("store", "upgrade", "--dry-run")).stdout).toContain("Would raise");
  expect(await place.etask("store", "upgrade")).toMatchObject({
    code: 0,
    stdout: "Raised the store's layout from 1 to 3.",
    stderr: expect.stringContaining("Producers"),
  });
});

test("store repair: changes a stranded task, but not in a dry run", async () => {
  await using place = await makePlace();
  await write(place, put("task/t#spec", Buffer.from("{")));
  expect((await place.etask("store", "repair", "--dry-run")).stdout).toContain("Task t would be");
  const { stdout } = await place.etask("store", "repair", "--json");
  expect(jsonLines(stdout)).toEqual([{ id: "t", state: "failed", changed: true }]);
});
