import * as fc from "fast-check";
import { expect, test } from "vitest";
import { KeyLocks, type OwnerLocks } from "./key-locks.ts";
import { del, keyPresent, type Part } from "./part.ts";

interface Wish {
  readonly reads: readonly string[];
  readonly writes: readonly string[];
}

const part = ({ reads, writes }: Wish): Part => ({
  guards: reads.map(keyPresent),
  writes: writes.map(del),
});

function conflict(one: Wish, other: Wish): boolean {
  const touches = (wish: Wish, key: string) => [...wish.reads, ...wish.writes].includes(key);
  return (
    one.writes.some((key) => touches(other, key)) || other.writes.some((key) => touches(one, key))
  );
}

test("key locks: a key that the same parts guard and write is claimed once", () => {
  const keys = new KeyLocks<string>();
  const parts = [part({ reads: ["k", "k"], writes: ["k"] })];
  const locks = keys.lock("a", parts);
  expect([locks.awaited, locks.reads]).toEqual([0, undefined]);
  const next = keys.lock("b", [part({ reads: ["k"], writes: ["other"] })]);
  expect(next.awaited).toBe(1);
  const granted: string[] = [];
  keys.release(locks, parts, (owner) => granted.push(owner));
  expect(granted).toEqual(["b"]);
});

test("key locks: a reader that comes after a waiting writer waits behind it", () => {
  const keys = new KeyLocks<string>();
  const granted: string[] = [];
  const grant = (owner: string) => granted.push(owner);
  const read = [part({ reads: ["k"], writes: ["a"] })];
  const write = [part({ reads: [], writes: ["k"] })];
  const reader = keys.lock("reader", read);
  const writer = keys.lock("writer", write);
  const late = [
    keys.lock("late 1", [part({ reads: ["k"], writes: ["b"] })]),
    keys.lock("late 2", [part({ reads: ["k"], writes: ["c"] })]),
  ];
  expect([reader, writer, ...late].map((locks) => locks.awaited)).toEqual([0, 1, 1, 1]);
  keys.release(reader, read, grant);
  expect(granted).toEqual(["writer"]);
  keys.release(writer, write, grant);
  expect(granted).toEqual(["writer", "late 1", "late 2"]);
});

const names = fc.uniqueArray(fc.constantFrom("a", "b", "c", "d"), { maxLength: 3 });
const wish = fc.record({ reads: names, writes: names }).filter(({ writes }) => writes.length > 0);

// The definition, checked the slow way: an owner has its locks when no earlier owner that is still
// active conflicts with it.
test("key locks: owners get their locks exactly when nobody before them is in conflict", async () => {
  const step = fc.oneof(wish, fc.nat(20));
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const keys = new KeyLocks<Wish>();
      const present: { readonly owner: Wish; readonly locks: OwnerLocks<Wish> }[] = [];
      const granted = new Set<Wish>();
      for (const next of steps) {
        if (typeof next === "number") {
          const ready = present.filter(({ owner }) => granted.has(owner));
          const done = ready[next % Math.max(1, ready.length)];
          if (done === undefined) continue;
          present.splice(present.indexOf(done), 1);
          keys.release(done.locks, [part(done.owner)], (owner) => granted.add(owner));
        } else {
          const owner = { ...next };
          const locks = keys.lock(owner, [part(next)]);
          present.push({ owner, locks });
          if (locks.awaited === 0) granted.add(owner);
        }
        for (const [index, { owner }] of present.entries()) {
          const before = present.slice(0, index);
          expect(granted.has(owner)).toBe(before.every((each) => !conflict(each.owner, owner)));
        }
      }
    }),
    { numRuns: 500 },
  );
});
