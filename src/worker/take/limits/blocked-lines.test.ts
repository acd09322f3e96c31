import { expect, test } from "vitest";
import { createVirtualClock } from "../../../testing/virtual-clock.ts";
import { BlockedLines } from "./blocked-lines.ts";

const POOLS = 10_000;

test("aside: what waits for many pools is let go in several turns of the event loop", async () => {
  const clock = createVirtualClock();
  let told = 0;
  const aside = new BlockedLines<number>(clock, () => {
    told += 1;
  });
  const place = (pool: number) => String(pool).padStart(5, "0");
  for (let pool = 0; pool < POOLS; pool += 1) aside.put(`pool/${pool}`, place(pool), pool);
  expect(aside.room(undefined)).toBe(true);
  expect(aside.first).toEqual([place(0), 0]);
  expect(aside.freed).toBeLessThan(POOLS / 2);
  // One that is asked for by name need not wait for the others.
  aside.room(`pool/${POOLS - 1}`);
  expect(aside.waitsFor(`pool/${POOLS - 1}`)).toBe(false);
  await clock.settle();
  expect(aside.freed).toBe(POOLS);
  expect(told).toBeGreaterThan(1);
});

test("aside: what waits for the same time is let go in several turns", async () => {
  const clock = createVirtualClock();
  const freed: number[] = [];
  const aside: BlockedLines<number> = new BlockedLines(clock, () => freed.push(aside.freed));
  for (let pool = 0; pool < POOLS; pool += 1) {
    aside.put(`pool/${pool}`, String(pool).padStart(5, "0"), pool);
    aside.wakeAt(`pool/${pool}`, clock.now() + 1_000);
  }
  // The pause of this pool was ended sooner.
  aside.wakeAt("pool/7", clock.now() + 500);
  await clock.advance(500);
  expect(aside.first).toEqual(["00007", 7]);
  await clock.advance(500);
  expect(freed.length).toBeLessThan(10);
  expect(freed[1]).toBeLessThan(POOLS / 2);
  expect(freed.at(-1)).toBe(POOLS);
  expect(aside.first).toEqual(["00000", 0]);
});

test("aside: it is short while something waits for a pool without a permit", () => {
  const aside = new BlockedLines<number>(createVirtualClock(), () => {});
  expect(aside.isShort).toBe(false);
  aside.put("pool/a", "2", 2);
  expect(aside.isShort).toBe(true);
  aside.delete("pool/a", "2");
  expect(aside.isShort).toBe(false);
  aside.put("pool/a", "3", 3);
  expect(aside.isShort).toBe(true);
  aside.room("pool/a");
  expect(aside.isShort).toBe(false);
  expect(aside.first).toEqual(["3", 3]);
});

test("aside: an item that moves to another pool does not hide those behind it", () => {
  const blocked = new BlockedLines<number>(createVirtualClock(), () => {});
  blocked.put("pool/a", "1", 1);
  blocked.put("pool/a", "2", 2);
  blocked.room("pool/a");
  blocked.delete("pool/a", "1");
  blocked.put("pool/b", "1", 1);
  blocked.room("pool/b");
  blocked.delete("pool/b", "1");
  expect(blocked.first).toEqual(["2", 2]);
});
