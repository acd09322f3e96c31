import { expect, test } from "vitest";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { HELD_MS_MAX, Slots } from "./slots.ts";

function setup(capacity: number) {
  const clock = createVirtualClock();
  let rings = 0;
  const slots = new Slots(capacity, clock, () => {
    rings += 1;
  });
  const begun: string[] = [];
  const back: string[] = [];
  const take = (...ids: string[]) => {
    for (const id of ids) {
      slots.occupy("q");
      slots.assign({ level: "4", gotSlot: () => begun.push(id), missedSlot: () => back.push(id) });
    }
  };
  return { slots, clock, take, begun, back, rings: () => rings };
}

/** Lets a handler end during a take of a millisecond, so that tasks are taken ahead. */
async function quicken({ slots, clock, take }: ReturnType<typeof setup>) {
  take("quick");
  slots.handlerEnded("q");
  slots.recorded();
  const answered = slots.timeTake();
  await clock.advance(1);
  answered();
}

test("slots: no more are in use than there are", () => {
  const { slots } = setup(3);
  for (const queue of ["a", "b"]) slots.occupy(queue);
  expect([slots.free, slots.used(), slots.used("a"), slots.used("c")]).toEqual([1, 2, 1, 0]);
  slots.occupy("a");
  expect(() => slots.occupy("a")).toThrow(RangeError);
  expect([slots.free, slots.used("a")]).toEqual([0, 2]);
});

test("slots: what was not taken after all is free again, and said so", () => {
  const { slots, rings } = setup(3);
  for (const queue of ["a", "a", "b"]) slots.occupy(queue);
  for (const queue of ["a", "b"]) slots.release(queue);
  expect([slots.free, slots.used("a"), slots.used("b"), rings()]).toEqual([2, 1, 0, 2]);
});

test("slots: a handler that has ended frees its slot while its outcome is recorded", () => {
  const { slots, take, rings } = setup(2);
  take("1", "2");
  slots.handlerEnded("q");
  expect([slots.free, rings()]).toEqual([1, 1]);
  slots.recorded();
  expect([slots.free, slots.used(), rings()]).toEqual([1, 1, 2]);
});

test("slots: outcomes that cannot be recorded stop the taking", () => {
  const { slots, take } = setup(2);
  for (const id of ["1", "2"]) {
    take(id);
    slots.handlerEnded("q");
  }
  take("3", "4");
  expect(slots.free).toBe(0);
  slots.handlerEnded("q");
  expect(slots.free).toBe(0);
  slots.recorded();
  expect(slots.free).toBe(1);
});

test("slots: tasks that were taken ahead begin in order as slots become free", async () => {
  const world = setup(2);
  await quicken(world);
  const { slots, take, begun } = world;
  expect([slots.free, slots.takeable]).toEqual([2, slots.takenMax]);
  take("a", "b", "c", "d");
  expect(begun).toEqual(["quick", "a", "b"]);
  slots.handlerEnded("q");
  expect(begun).toEqual(["quick", "a", "b", "c"]);
  slots.resize(3);
  expect(begun).toEqual(["quick", "a", "b", "c", "d"]);
});

test("slots: who got no slot in time is given back, and nothing is taken ahead", async () => {
  const world = setup(2);
  await quicken(world);
  const { clock, slots, take, back } = world;
  expect(slots.takenMax).toBeGreaterThan(2);
  take("a1", "a2", "b");
  await clock.advance(HELD_MS_MAX / 2);
  take("c");
  await clock.advance(HELD_MS_MAX / 2);
  expect([back, slots.takenMax]).toEqual([["b"], 2]);
  await clock.advance(HELD_MS_MAX);
  expect(back).toEqual(["b", "c"]);
});

test("slots: the only slot gives back all, and takes none until they have returned", async () => {
  const world = setup(1);
  await quicken(world);
  const { clock, slots, take, begun, back } = world;
  take("a", "b");
  await clock.advance(HELD_MS_MAX / 2);
  take("c");
  slots.occupy("q");
  await clock.advance(HELD_MS_MAX / 2);
  expect(back).toEqual(["b", "c"]);
  slots.handlerEnded("q");
  slots.recorded();
  slots.assign({ level: "4", gotSlot: () => begun.push("d"), missedSlot: () => back.push("d") });
  expect(back).toEqual(["b", "c", "d"]);
  for (const _ of back) {
    expect(slots.isGivingBack).toBe(true);
    slots.release("q");
  }
  take("b");
  expect(begun).toEqual(["quick", "a", "b"]);
});

test("slots: all that wait are given back at the end", async () => {
  const world = setup(1);
  await quicken(world);
  world.take("a", "b", "c");
  world.slots.clear();
  expect([world.begun, world.back]).toEqual([
    ["quick", "a"],
    ["b", "c"],
  ]);
});
