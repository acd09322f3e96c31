import { expect, test } from "vitest";
import { keyAbsent, keyPresent, put } from "../../../src/store/part.ts";
import { taskKey } from "../../../src/task/keys/keyspace.ts";
import { encodeRecord } from "../../../src/task/records/records.ts";
import { createWorld } from "../../support/world.ts";
import { wrongStateIn } from "../../support/written-states.ts";

const KEY = taskKey("t", "state");
const write = (state: object) => put(KEY, encodeRecord({ attempt: 1, at: 1, ...state }));

const RUNNING = { state: "running", worker: "w" };
const FAILED = { state: "failed", expireAt: 2 };

test.for<[object, object, string | undefined]>([
  [RUNNING, FAILED, undefined],
  [RUNNING, { ...RUNNING, began: 1 }, undefined],
  [FAILED, { ...FAILED, state: "succeeded", resolved: { at: 1 } }, undefined],
  [{ ...RUNNING, team: "a" }, { ...FAILED, team: "a" }, undefined],
  [RUNNING, { ...FAILED, team: "a" }, "it is failed, but has the field team"],
  [RUNNING, { ...FAILED, reserved: "n" }, "it is failed, but has the field reserved"],
  [RUNNING, { state: "pending", waitsFor: "x" }, "it is pending, but has the field waitsFor"],
  [RUNNING, { state: "scheduled" }, "it is scheduled without dueAt"],
  [RUNNING, { state: "failed" }, "it has ended without expireAt"],
  [RUNNING, { ...RUNNING, attempt: 2 }, "running was followed by running"],
  [FAILED, RUNNING, "failed was followed by running"],
])("written states: after %j, %j is judged: %s", ([before, next, what]) => {
  const { storage } = createWorld();
  storage.commit([{ guards: [], writes: [write(before)] }]);
  const writes = [write(next)];
  expect(wrongStateIn([{ guards: [keyPresent(KEY)], writes }], storage)?.what).toBe(what);
  expect(wrongStateIn([{ guards: [keyAbsent(KEY)], writes }], storage)).toBeUndefined();
});

test("written states: a test fails if one of its apps writes a wrong state", async () => {
  const world = createWorld();
  const app = await world.app();
  const part = { guards: [keyAbsent(KEY)], writes: [write({ state: "pending", dueAt: 5 })] };
  await expect(world.drive(app.store.commit([part]))).rejects.toThrow("has the field dueAt");
  await expect(world[Symbol.asyncDispose]()).rejects.toThrow("has the field dueAt");
});
