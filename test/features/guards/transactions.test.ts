// Races of enqueues and steps in a user's transaction. See contributing/guards.md.
import { expect, test } from "vitest";
import { defineTask } from "../../../src/index.ts";
import type { Store } from "../../../src/store/store.ts";
import {
  IDENTITY_KEY,
  LEADER_KEY,
  REFUSED_RANGE,
  refusedDepositKey,
  taskKey,
} from "../../../src/task/keys/keyspace.ts";
import { testInbox } from "../../../src/testing/test-inbox.ts";
import type { StepsHost } from "../../../src/worker/steps/engine/host.ts";
import { storeNameOf } from "../../../src/worker/steps/transaction/store-name.ts";
import { deleting, putting } from "../../support/commit-holds.ts";
import { revokeLeaseOf } from "../../support/leases.ts";
import { createWorld, type World } from "../../support/world.ts";

const decorate = (store: Store) => Object.assign(store, { inbox: testInbox(store) });

/** An enqueue with `tx` of the id "x", which another call takes before the transaction ends. */
async function loseId(world: World) {
  const sync = defineTask({ name: "sync", run: (input: string) => input });
  const app = await world.app([sync], { decorate });
  const other = await world.app([], { decorate });
  const held = await world.hold(putting(taskKey("x", "spec")), () =>
    sync.delay("late", { id: "x", tx: {} }),
  );
  await world.drive(other.tasks.enqueue("sync", "first", { id: "x" }));
  await held.release();
  return { app, other };
}

test("an enqueue with tx in a test app does not overwrite a task that took its id", async () => {
  await using world = createWorld();
  const { other } = await loseId(world);
  expect(await other.tasks.get("x")).toMatchObject({ input: "first" });
});

test("a duplicate that one Beat has dropped is not enqueued by another", async () => {
  await using world = createWorld();
  const { app, other } = await loseId(world);
  const isRefused = () => world.storage.range(REFUSED_RANGE, {}).entries.length > 0;
  const held = await world.hold(deleting(refusedDepositKey("")), () => app.createBeat().start());
  other.createBeat().start();
  await world.drive(revokeLeaseOf(world.store, LEADER_KEY));
  await world.until(() => !isRefused());
  await world.drive(other.tasks.remove("x"));
  await held.release();
  expect(await other.tasks.get("x")).toBeUndefined();
});

test("two workers give a store without a salt one name, so that each finds the other's rows", async () => {
  await using world = createWorld();
  const { store, clock, random } = world;
  const giveUp = new AbortController().signal;
  const ask = () =>
    storeNameOf({ store, runtime: { clock, random }, giveUp } as unknown as StepsHost);
  const held = await world.hold(putting(IDENTITY_KEY), ask);
  const first = await world.drive(ask());
  expect(await held.release()).toBe(first);
});
