import { expect, test } from "vitest";
import { inRange } from "../../store/range.ts";
import { LEVELS } from "../compat-levels.ts";
import { expireOf, idOfExpireKey, mayHaveSteps, parseDeadlineKey } from "../keys/keyspace.ts";
import { isId } from "../keys/names.ts";
import {
  firstShardLike,
  parseReadyKey,
  readyKey,
  shardsOf,
  upperShardsRange,
} from "../keys/ready-keys.ts";
import { encodeRecord } from "./records.ts";
import { formatOf, WITH_STEPS } from "./task-format.ts";

const MINUTE = 60_000;
const AT = 30_000_000 * MINUTE;
const PLACE = { queue: "q", priority: 5, sequence: "0".repeat(26) };
const PLAIN = formatOf({});
const parent = { id: "p", generation: 1 };
const limits = [{ name: "l", kind: "running", count: 1 }] as const;

test("format: a task has another one from its first step on, or as a step, or with limits", () => {
  expect(formatOf({}, { attempt: 3, steps: 0 })).toBe(PLAIN);
  for (const format of [formatOf({ parent }), formatOf({ limits }), formatOf({}, { steps: 1 })]) {
    expect(format).toBe(WITH_STEPS);
  }
  expect(WITH_STEPS).not.toBe(PLAIN);
});

test("format: an ended task with limits is swept like all others, one with steps not", () => {
  expect(formatOf({ limits }, {}, true)).toBe(PLAIN);
  expect(formatOf({ limits }, { steps: 1 }, true)).toBe(WITH_STEPS);
});

test("format: what every version may touch has the keys and records that it always had", () => {
  expect(PLAIN.readyKey("a", PLACE)).toBe(readyKey("a", PLACE));
  expect(PLAIN.encode({ a: 1 })).toEqual(encodeRecord({ a: 1 }));
});

test("format: no two levels share a key range, and each is read by those who know it", () => {
  const places = LEVELS.flatMap(({ version, marker, shard }) => [
    version,
    marker,
    `shard ${shard}`,
  ]);
  expect(new Set(places).size).toBe(places.length);
  for (const { marker, shard } of LEVELS) {
    expect(isId(`${marker}a`)).toBe(marker === "");
    expect(firstShardLike(shard)).toBe(shard);
  }
  const key = WITH_STEPS.readyKey("a", PLACE);
  expect(parseReadyKey(key)).toEqual(PLACE);
  expect(shardsOf("q").filter(({ prefix }) => key.startsWith(prefix))).toHaveLength(1);
  expect(
    [key, PLAIN.readyKey("a", PLACE)].map((each) => inRange(upperShardsRange("q"), each)),
  ).toEqual([true, false]);
  expect(parseDeadlineKey(WITH_STEPS.deadlineKey(AT, "a/b"))).toEqual({ at: AT, id: "a/b" });
});

test("format: the ranges of a minute part what is swept with its steps from all others", () => {
  for (const format of [PLAIN, WITH_STEPS]) {
    for (const id of ["a", "A/b", "9", "#shared"]) {
      const key = format.expireKey(AT, id);
      const within = [false, true].map((withSteps) =>
        expireOf(AT, withSteps).some((range) => inRange(range, key)),
      );
      expect(within).toEqual([format === PLAIN, format === WITH_STEPS]);
      expect(mayHaveSteps(key)).toBe(format === WITH_STEPS);
      expect(idOfExpireKey(key)).toBe(id);
    }
  }
});
