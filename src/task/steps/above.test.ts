import { expect, test } from "vitest";
import { tasksAbove, tasksBetween } from "./above.ts";

/** What a step says of its parent, so many levels below `a/b`. */
function parentAt(depth: number) {
  const names = Array.from({ length: depth - 1 }, (_, level) => `/s${level + 1}`);
  const id = `a/b${names.join("")}`;
  return { parent: { id, generation: 1, ...(depth > 1 && { root: "a/b" }) } };
}

test("above: the tasks above a step follow from its parent, whatever the id of the topmost", () => {
  expect(tasksAbove({})).toEqual([]);
  expect(tasksAbove(parentAt(1))).toEqual(["a/b"]);
  expect(tasksAbove(parentAt(3))).toEqual(["a/b", "a/b/s1", "a/b/s1/s2"]);
  expect(tasksBetween("a/b", "a/b/s1/s2")).toEqual(["a/b/s1", "a/b/s1/s2"]);
});

test("above: of a very deep tree it is the topmost and the nearest", () => {
  const above = tasksAbove(parentAt(40));
  expect(above).toHaveLength(12);
  expect(above[0]).toBe("a/b");
  expect(above.at(-1)).toBe(parentAt(40).parent.id);
});

test("above: a record of an older version names the parent alone", () => {
  expect(tasksAbove({ parent: { id: "a/b/s1/s2", generation: 1 } })).toEqual(["a/b/s1/s2"]);
});
