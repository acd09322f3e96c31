import * as fc from "fast-check";
import { expect, test } from "vitest";
import { LinkedList } from "./linked-list.ts";

test("linked list: it has what a Set has, in the same order, whatever is removed how often", async () => {
  await fc.assert(
    fc.property(fc.array(fc.option(fc.nat()), { maxLength: 60 }), (moves) => {
      const list = new LinkedList<number>();
      const set = new Set<number>();
      const removers: (() => void)[] = [];
      for (const move of moves) {
        if (move === null || move % 2 === 0 || removers.length === 0) {
          set.add(removers.length);
          removers.push(list.add(removers.length));
        } else {
          const item = (move >> 1) % removers.length;
          set.delete(item);
          removers[item]?.();
        }
        expect([list.size, list.items]).toEqual([set.size, [...set]]);
      }
    }),
  );
});
