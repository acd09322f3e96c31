import { decodeTime, incrementBase32 } from "ulid";
import { expect, test } from "vitest";
import { systemRandom } from "../values/random.ts";
import { type Clock, systemClock } from "./clock.ts";
import { createIdSource } from "./ids.ts";

function setup() {
  let ms = 1_700_000_000_000;
  const clock: Clock = { ...systemClock, now: () => ms };
  const nextId = createIdSource(clock, systemRandom);
  return { nextId, set: (to: number) => (ms = to), now: () => ms };
}

test("ids: an id is 26 characters of Crockford's base 32", () => {
  const { nextId } = setup();
  expect(nextId()).toMatch(/^[0-9A-HJKMNP-TV-Z]{26}$/);
});

test("ids: ids sort in the order they were made, also when the clock goes back", () => {
  const { nextId, set, now } = setup();
  const ids: string[] = [];
  for (const step of [0, 0, 1, 0, -50, 0, 49, 2]) {
    set(now() + step);
    for (let count = 0; count < 100; count += 1) ids.push(nextId());
  }
  expect(ids).toEqual([...ids].sort());
  expect(new Set(ids).size).toBe(ids.length);
});

test("ids: after a clock that was an hour ahead they sort by the right time", () => {
  const { nextId, set, now } = setup();
  const before = nextId();
  set(now() + 3_600_000);
  const ahead = nextId();
  set(now() - 3_599_000);
  const after = [nextId(), nextId()];
  expect([before, ...after, ahead]).toEqual([before, ...after, ahead].sort());
});

test("ids: two sources do not make the same ids in the same millisecond", () => {
  const [one, other] = [setup(), setup()];
  const ids = Array.from({ length: 1_000 }, () => [one.nextId(), other.nextId()]).flat();
  expect(new Set(ids).size).toBe(2_000);
});

test("ids: unwanted ones are skipped", () => {
  const { nextId } = setup();
  const before = nextId();
  const ids = Array.from({ length: 100 }, () => nextId((_stem, last) => last === "7"));
  expect(ids.every((id) => id.endsWith("7"))).toBe(true);
  const all = [before, ...ids, nextId()];
  expect(all).toEqual([...all].sort());
});

test("ids: within a millisecond they count up by one, as ULIDs do", () => {
  const { nextId } = setup();
  const ids = Array.from({ length: 2_000 }, () => nextId());
  expect(ids.slice(1)).toEqual(ids.slice(0, -1).map(incrementBase32));
});

test("ids: they follow a fake clock that begins at 0, or has fractions", () => {
  const { nextId, set } = setup();
  const ids = [0, 0, 0.25, 0.5, 1, 1_000].map((ms) => {
    set(ms);
    return nextId();
  });
  expect(ids.map(decodeTime)).toEqual([0, 0, 0, 0, 1, 1_000]);
  expect([...new Set(ids)].sort()).toEqual(ids);
});
