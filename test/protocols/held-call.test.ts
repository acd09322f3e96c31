import { expect, test } from "vitest";
import { extent } from "../support/extent.ts";
import { isDone, MISTAKES, type Mistake, start, stepsFrom } from "./held-call-model.ts";

/** Visits every state. Returns their number, and the shortest way to anything that is wrong. */
function search(faults: number, mistake?: Mistake): { states: number; wrong?: string } {
  const states = [start(faults)];
  const ways = [""];
  const known = new Map([[JSON.stringify(states[0]), 0]]);
  /** The states from which a step without a fault leads here. */
  const before: number[][] = [[]];
  for (const [at, state] of states.entries()) {
    if (state.wrong) return { states: states.length, wrong: `${state.wrong}:${ways[at]}` };
    for (const [name, next] of stepsFrom(state, mistake)) {
      const key = JSON.stringify(next);
      if (!known.has(key)) {
        known.set(key, states.push(next) - 1);
        ways.push(`${ways[at]}\n${name}`);
        before.push([]);
      }
      if (!name.startsWith("fault")) before[known.get(key) as number]?.push(at);
    }
  }
  const ending = new Set(states.flatMap((state, at) => (isDone(state) ? [at] : [])));
  for (const at of ending) for (const earlier of before[at] ?? []) ending.add(earlier);
  const stuck = states.findIndex((_, at) => !ending.has(at));
  return { states: states.length, ...(stuck >= 0 && { wrong: `it never ends:${ways[stuck]}` }) };
}

test("held calls: no order of steps and faults breaks a rule, and every task can end", () => {
  const { states, wrong } = search(extent(1, 2));
  expect(wrong).toBeUndefined();
  expect(states).toBeGreaterThan(1_000);
});

test.each(extent(MISTAKES.slice(0, 2), [...MISTAKES]))(
  "held calls: the search finds it if %s",
  (mistake) => {
    expect(search(1, mistake).wrong ?? search(2, mistake).wrong).toBeDefined();
  },
);
