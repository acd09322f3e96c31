/** How the Beat learns that a task which another one waits for has changed. */
import { expect, test } from "vitest";
import { withCheckedWatches } from "../../../src/coordination/checks/checked-store.ts";
import { del, put, type Write } from "../../../src/store/part.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { AwaitedKeys, awaitedKeyOf } from "../../../src/task/read/awaited-keys.ts";
import { LossyStore } from "../../support/lossy-store.ts";
import { createWorld } from "../../support/world.ts";

const NOTHING = new Uint8Array();

test.each([
  { count: 5, isLossy: false },
  { count: 200, isLossy: false },
  { count: 5, isLossy: true },
  { count: 200, isLossy: true },
])("awaited keys: no change is missed: %o", async ({ count, isLossy }) => {
  await using world = createWorld();
  const write = (each: Write) => world.storage.commit([{ guards: [], writes: [each] }]);
  const ids = Array.from({ length: count }, (_, number) => `t${number}`);
  for (const id of [...ids, "early"]) write(put(taskKey(id, "spec"), NOTHING));
  const after = world.storage.revision;
  const startedAt = world.clock.monotonic();
  const lossy = new LossyStore(world.store);
  // Only the watches that are open at the time lose these events.
  lossy.loses = () => world.clock.monotonic() === startedAt;
  const changed = new Set<string>();
  const store = isLossy ? withCheckedWatches(lossy, world.clock) : world.store;
  await using awaited = new AwaitedKeys(store, world, (id) => changed.add(id));
  for (const id of ids) awaited.set(id, [awaitedKeyOf(id)], after);
  write(put(taskKey("early", "state"), NOTHING));
  await world.clock.settle();
  awaited.set("early", [awaitedKeyOf("early")], after);
  write(put(taskKey("t0", "state"), NOTHING));
  write(put(taskKey("t1", "progress"), NOTHING));
  write(del(taskKey(`t${count - 1}`, "spec")));
  await world.clock.advance(isLossy ? (count + 2) * 1_000 : 1);
  expect([...changed].sort()).toEqual(["early", "t0", `t${count - 1}`]);
});
