import { expect, test } from "vitest";
import { createVirtualClock } from "../../../testing/virtual-clock.ts";
import { BlockedSubqueues } from "./blocked-subqueues.ts";

const SEMAPHORES = 10_000;

test("blocked: many semaphores are opened in several turns of the event loop", async () => {
  const clock = createVirtualClock();
  let told = 0;
  const blocked = new BlockedSubqueues<number>(clock, () => {
    told += 1;
  });
  const position = (semaphore: number) => String(semaphore).padStart(5, "0");
  for (let semaphore = 0; semaphore < SEMAPHORES; semaphore += 1)
    blocked.put(`pool/${semaphore}`, position(semaphore), semaphore);
  expect(blocked.unblock(undefined)).toBe(true);
  expect(blocked.first).toEqual([position(0), 0]);
  expect(blocked.unblockedCount).toBeLessThan(SEMAPHORES / 2);
  // One that is asked for by name need not wait for the others.
  blocked.unblock(`pool/${SEMAPHORES - 1}`);
  expect(blocked.waitsFor(`pool/${SEMAPHORES - 1}`)).toBe(false);
  await clock.settle();
  expect(blocked.unblockedCount).toBe(SEMAPHORES);
  expect(told).toBeGreaterThan(1);
});

test("blocked: what waits for the same time is let go in several turns", async () => {
  const clock = createVirtualClock();
  const freed: number[] = [];
  const blocked: BlockedSubqueues<number> = new BlockedSubqueues(clock, () =>
    freed.push(blocked.unblockedCount),
  );
  for (let semaphore = 0; semaphore < SEMAPHORES; semaphore += 1) {
    blocked.put(`pool/${semaphore}`, String(semaphore).padStart(5, "0"), semaphore);
    blocked.wakeAt(`pool/${semaphore}`, clock.now() + 1_000);
  }
  // The pause of this semaphore was ended sooner.
  blocked.wakeAt("pool/7", clock.now() + 500);
  await clock.advance(500);
  expect(blocked.first).toEqual(["00007", 7]);
  await clock.advance(500);
  expect(freed.length).toBeLessThan(10);
  expect(freed[1]).toBeLessThan(SEMAPHORES / 2);
  expect(freed.at(-1)).toBe(SEMAPHORES);
  expect(blocked.first).toEqual(["00000", 0]);
});

test("blocked: it is short while something waits for a semaphore without a permit", () => {
  const blocked = new BlockedSubqueues<number>(createVirtualClock(), () => {});
  expect(blocked.hasBlocked).toBe(false);
  blocked.put("pool/a", "2", 2);
  expect(blocked.hasBlocked).toBe(true);
  blocked.delete("pool/a", "2");
  expect(blocked.hasBlocked).toBe(false);
  blocked.put("pool/a", "3", 3);
  expect(blocked.hasBlocked).toBe(true);
  blocked.unblock("pool/a");
  expect(blocked.hasBlocked).toBe(false);
  expect(blocked.first).toEqual(["3", 3]);
});

test("blocked: an item that moves to another semaphore does not hide those behind it", () => {
  const blocked = new BlockedSubqueues<number>(createVirtualClock(), () => {});
  blocked.put("pool/a", "1", 1);
  blocked.put("pool/a", "2", 2);
  blocked.unblock("pool/a");
  blocked.delete("pool/a", "1");
  blocked.put("pool/b", "1", 1);
  blocked.unblock("pool/b");
  blocked.delete("pool/b", "1");
  expect(blocked.first).toEqual(["2", 2]);
});
