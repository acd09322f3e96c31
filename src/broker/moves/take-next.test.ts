import { expect, test } from "vitest";
import { createMemoryStorage } from "../../store/memory/index.ts";
import { del, keyAbsent, type Part, put } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import type { Entry } from "../../store/store.ts";
import { inFlightKey, workerKey } from "../../task/keys/keyspace.ts";
import { parseReadyKey } from "../../task/keys/ready-keys.ts";
import { decodeReady } from "../../task/records/decode.ts";
import { encodeRecord, type SpecRecord } from "../../task/records/records.ts";
import { formatOf } from "../../task/records/task-format.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { enqueuePart } from "../enqueue/enqueue.ts";
import { type ReadyEntry, takeBatch } from "./take.ts";
import { endWithNext, readiedBy } from "./take-next.ts";

const spec: SpecRecord = {
  id: "t/2",
  name: "ship",
  queue: "default",
  priority: 5,
  createdAt: 1,
  parent: { id: "t", generation: 1 },
  sequence: "0".repeat(26),
};
/** An end that begins a step, as that of the step before. */
const END: Part = {
  ...enqueuePart(spec, formatOf(spec).encode(spec)),
  guards: [keyAbsent("task/t/1#state")],
  witness: "task/t/1#state",
};
const LATER: Part = {
  ...END,
  writes: [...END.writes, put("task/t/1#state", encodeRecord({})), del(inFlightKey("w", 1))],
};
const taker = { worker: "w", alive: keyAbsent("none"), settingsRevision: () => 0 };

function readyFrom(entry: Entry | undefined): ReadyEntry {
  if (!entry) throw new Error("Nothing became ready.");
  const { key, modRevision, value } = entry;
  const position = parseReadyKey(key);
  if (!position) throw new Error(`${key} is no place of a ready task.`);
  return { key, modRevision, record: decodeReady(value), position, bytes: value.byteLength };
}

test("take next: what is taken with an end is as if it had waited a moment", () => {
  const [together, apart] = [0, 1].map(() => createMemoryStorage({ clock: createVirtualClock() }));
  if (!together || !apart) throw new Error("unreachable");
  apart.commit([LATER]);
  const [waiting] = apart.range(prefixRange("ready/"), {}).entries;
  const take = takeBatch(taker, 2, [readyFrom(waiting)], 5);
  const [attempt] = take.attempts(apart.commit(take.parts));
  const end = endWithNext(LATER, readyFrom(readiedBy(LATER)), taker, { hand: 2, at: 5 });
  const [result] = together.commit([end.part]);
  expect(result?.applied).toBe(true);
  const held = (storage: typeof apart) =>
    storage.range(prefixRange(""), {}).entries.map(({ key, value }) => [key, String(value)]);
  expect(held(together)).toEqual(held(apart));
  expect(end.attempt(attempt?.fence ?? 0)).toEqual(attempt);
});

test("take next: a worker that is gone takes nothing, and ends nothing by that", () => {
  const storage = createMemoryStorage({ clock: createVirtualClock() });
  const alive = { key: workerKey("w"), is: "present" } as const;
  const next = readyFrom(readiedBy(LATER));
  const end = endWithNext(LATER, next, { ...taker, alive }, { hand: 2, at: 5 });
  expect(storage.commit([end.part])[0]?.applied).toBe(false);
  expect(storage.range(prefixRange(""), {}).entries).toEqual([]);
});
