import { expect, test } from "vitest";
import { TagCheck } from "../../../sim/oracle/tag-check.ts";
import { del } from "../../../src/store/part.ts";
import { keysWith } from "../../features/tags/support.ts";
import { createWorld } from "../../support/world.ts";

test("tag check: finds a task whose entry was deleted before it", async () => {
  await using world = createWorld();
  const check = new TagCheck();
  world.storage.listen((batch) => check.step(batch));
  await (await world.app()).tasks.enqueue("job", 1, { id: "x", tags: ["a"] });
  expect(check.findings).toEqual([]);
  const writes = (await keysWith(world.store, /^tag\//)).map(del);
  await world.store.commit([{ guards: [], writes }]);
  expect(check.findings).toMatchObject([{ subject: "x", what: "the index of a lists it 0 times" }]);
});
