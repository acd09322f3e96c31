import { expect, test } from "vitest";
import { inFlightKey } from "../../task/keys/keyspace.ts";
import { TakenBatches } from "./taken-batches.ts";

const keysOf = (parts: readonly { writes: readonly { key: string }[] }[]) =>
  parts.flatMap(({ writes }) => writes.map(({ key }) => key));

test("in-flight lists: batches are numbered, each once", () => {
  const takenBatches = new TakenBatches("w");
  expect([takenBatches.begin(), takenBatches.begin(), takenBatches.begin()]).toEqual([1, 2, 3]);
});

test("in-flight lists: the entry of a batch of which nothing was taken goes at once", () => {
  const takenBatches = new TakenBatches("w");
  expect(keysOf(takenBatches.taken(7, []))).toEqual([inFlightKey("w", 7)]);
});

test("in-flight lists: the last outcome takes the entry with it", () => {
  const takenBatches = new TakenBatches("w");
  takenBatches.taken(1, ["a", "b"]);
  expect(takenBatches.ending(1)).toEqual([]);
  expect(takenBatches.ended(1, "a", true)).toEqual([]);
  expect(takenBatches.ending(1).map(({ key }) => key)).toEqual([inFlightKey("w", 1)]);
  expect(takenBatches.ended(1, "b", true)).toEqual([]);
});

test("in-flight lists: if the last outcomes overlap, the entry goes after both", () => {
  const takenBatches = new TakenBatches("w");
  takenBatches.taken(1, ["a", "b"]);
  expect([takenBatches.ending(1), takenBatches.ending(1)]).toEqual([[], []]);
  expect(takenBatches.ended(1, "a", true)).toEqual([]);
  expect(keysOf(takenBatches.ended(1, "b", true))).toEqual([inFlightKey("w", 1)]);
});

test("in-flight lists: the entry does not stay behind when the last outcome was refused", () => {
  const takenBatches = new TakenBatches("w");
  takenBatches.taken(1, ["a"]);
  takenBatches.ending(1);
  expect(keysOf(takenBatches.ended(1, "a", false))).toEqual([inFlightKey("w", 1)]);
});

test("in-flight lists: a task is attended to from its take until its outcome", () => {
  const takenBatches = new TakenBatches("w");
  const batch = takenBatches.begin();
  expect(takenBatches.attends(batch, "a")).toBe(true);
  takenBatches.taken(batch, ["a", "b"]);
  takenBatches.ended(batch, "a", true);
  expect(["a", "b", "c"].map((id) => takenBatches.attends(batch, id))).toEqual([
    false,
    true,
    false,
  ]);
});
