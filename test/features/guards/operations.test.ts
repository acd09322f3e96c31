// Races of what an operator or a caller does. contributing/guards.md explains these tests.
import { expect, test } from "vitest";
import { queueKey } from "../../../src/task/keys/keyspace.ts";
import { writing } from "../../support/commit-holds.ts";
import { createWorld } from "../../support/world.ts";

test("a change of a queue's settings keeps a pause that overtakes it", async () => {
  await using world = createWorld();
  const [app, other] = [await world.app(), await world.app()];
  const held = await world.hold(writing(queueKey("q")), () =>
    app.queues.set("q", { concurrency: 3 }),
  );
  await world.drive(other.queues.pause("q"));
  await held.release();
  const { paused, settings } = await app.queues.get("q");
  expect(paused).toBeDefined();
  expect(settings).toEqual({ concurrency: 3 });
});
