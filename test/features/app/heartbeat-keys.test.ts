/** On a store like etcd, the Beat writes a heartbeat among the records of each watched range. */
import { expect, test } from "vitest";
import { HEARTBEAT_PREFIXES } from "../../../src/beat/heartbeat.ts";
import { hasNodes } from "../../../src/broker/nodes/list.ts";
import { listenForRecords } from "../../../src/diagnosis/damaged-records.ts";
import { examineWork } from "../../../src/diagnosis/examine.ts";
import { put } from "../../../src/store/part.ts";
import { heartbeatKey } from "../../../src/task/keys/keyspace.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { createWorld, type World } from "../../support/world.ts";

async function writeHeartbeats({ store, clock }: World): Promise<void> {
  const value = encodeRecord({ at: clock.now(), leader: "beat" });
  const writes = HEARTBEAT_PREFIXES.map((prefix) => put(heartbeatKey(prefix), value));
  await store.commit([{ guards: [], writes }]);
}

test("doctor takes no heartbeat for a damaged record", async () => {
  await using world = createWorld();
  const app = await world.app([]);
  await writeHeartbeats(world);
  using records = listenForRecords();
  const checks: string[] = [];
  for await (const { check } of examineWork(app, "memory:", world.clock)) checks.push(check);
  expect(checks).toContain("records");
  expect([...records.reasons.keys()]).toEqual([]);
});

test("a heartbeat is no node", async () => {
  await using world = createWorld();
  await writeHeartbeats(world);
  expect(await hasNodes(world.store)).toBe(false);
});
