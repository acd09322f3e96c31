import { expect, test } from "vitest";
import { createMemoryStorage } from "../../../store/memory/index.ts";
import { put } from "../../../store/part.ts";
import { permitKey, poolOf } from "../../../task/keys/limit-keys.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { createVirtualClock } from "../../../testing/virtual-clock.ts";
import { LentPermits } from "./lent-permits.ts";

const limit: LimitRecord = { name: "api", kind: "running", count: 16 };
const pool = poolOf(limit);

function setup() {
  const clock = createVirtualClock();
  const storage = createMemoryStorage({ clock });
  const wanted = new Set<string>();
  const facts = { isCrowded: () => false, isWanted: (key: string) => wanted.has(key) };
  const write = (number: number) => {
    const key = permitKey(pool, number);
    storage.commit([{ guards: [], writes: [put(key, Buffer.from("{}"))] }]);
    return { key, number, limit, revision: storage.revision };
  };
  return { clock, storage, wanted, write, lent: new LentPermits(storage.open(), clock, facts) };
}

test("lent permits: those that the store has lost are not lent again", () => {
  const { write, lent } = setup();
  const [spare, inUse, newer] = [write(0), write(1), write(2)];
  for (const permit of [spare, inUse, newer]) lent.got(permit);
  lent.back([spare]);
  lent.listed([], inUse.revision);
  lent.back([inUse, newer]);
  expect([lent.take(pool, 16), lent.take(pool, 16)]).toEqual([newer, undefined]);
});

test("lent permits: an unknown one is given back, unless a take turns out to have it", async () => {
  const { clock, storage, wanted, write, lent } = setup();
  const all = [write(0), write(1), write(2)] as const;
  const [, taken, refused] = all;
  const stored = async () => {
    await clock.advance(1_000);
    return all.filter(({ key }) => storage.get(key));
  };
  wanted.add(taken.key).add(refused.key);
  lent.listed(all, storage.revision);
  expect(await stored()).toEqual([taken, refused]);
  wanted.clear();
  lent.got(taken);
  expect(await stored()).toEqual([taken]);
});
