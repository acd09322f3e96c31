import { expect, test } from "vitest";
import { type BatchContext, batched } from "./batch.ts";
import type { TaskContext } from "./context.ts";
import { BATCH } from "./internal-members.ts";
import { defineTask } from "./task.ts";

const echo = (rows: number[]) => rows;

test.each([
  [{ size: 0 }, /size.*1 to 1000.*0/],
  [{ size: 1_001 }, /size.*1 to 1000.*1001/],
  [{}, /size.*1 to 1000.*undefined/],
  [{ size: 5, wait: "11m" }, /wait.*0ms to 10m.*11m/],
  [{ size: 5, wait: "soon" }, /wait.*soon/],
  [{ size: 5, delay: 5 }, /delay.*size, wait/],
])("batched: %o is refused", (options, message) => {
  expect(() => batched({ name: "row" }, options as never, echo)).toThrow(message);
});

test("batched: a handler in the definition is refused, and none at all", () => {
  const run = () => 1;
  expect(() => batched({ name: "row", run } as never, { size: 2 }, echo)).toThrow(
    /must not have run/,
  );
  expect(() => batched({ name: "row" }, { size: 2 }, undefined as never)).toThrow(/undefined/);
  expect(() => batched("row" as never, { size: 2 }, echo)).toThrow(
    /definition or a task; got "row"/,
  );
});

test("batched: what is isolated cannot be batched, however that comes about", () => {
  const isolated = defineTask({ name: "row", isolate: "thread", run: (row: number) => row });
  const message = /row.*batched.*isolate/;
  expect(() => batched(isolated, { size: 2 }, echo)).toThrow(message);
  expect(() => batched({ name: "row", isolate: "thread" } as never, { size: 2 }, echo)).toThrow(
    message,
  );
  const row = batched({ name: "row" }, { size: 2 }, echo);
  expect(() => row.derive({ isolate: "process" })).toThrow(message);
  expect(Reflect.get(row.derive({ isolate: "inline" }), BATCH)).toEqual({ size: 2, waitMs: 100 });
});

test("batched: run() outside of a worker is a batch of one", async () => {
  const contexts: BatchContext[] = [];
  const row = batched({ name: "row" }, { size: 2 }, (rows: number[], ctx) => {
    contexts.push(ctx);
    return rows.map((each) => (each > 1 ? new Error("too many") : each));
  });
  const context = { id: "a", signal: new AbortController().signal } as TaskContext;
  expect(await row.run(1, context)).toBe(1);
  await expect(row.run(2, context)).rejects.toThrow("too many");
  expect(contexts[0]?.tasks).toEqual([context]);
  expect(contexts[0]?.signal).toBe(context.signal);
});

test("batched: an error that Promise.allSettled has caught fails its task", async () => {
  const error = new Error("too many");
  const outputs = [
    ...(await Promise.allSettled([Promise.reject(error), 1])),
    { status: "rejected", reason: "no credit" },
  ];
  const row = batched({ name: "row" }, { size: 2 }, (rows: number[]) =>
    rows.map((n) => outputs[n]),
  );
  await expect(row.run(0, {} as TaskContext)).rejects.toBe(error);
  for (const n of [1, 2]) expect(await row.run(n, {} as TaskContext)).toBe(outputs[n]);
});

test.each(["step", "answer", "since"])("batched: ctx.%s is refused", async (method) => {
  const row = batched({ name: "row" }, { size: 2 }, (_rows: number[], ctx) => [
    ctx[method as never],
  ]);
  await expect(row.run(1, {} as TaskContext)).rejects.toThrow("cannot use steps");
});
