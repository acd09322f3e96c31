import { expectTypeOf, test } from "vitest";
import { z } from "zod";
import { chain } from "../../../src/canvas/index.ts";
import {
  declareTask,
  defineSchedule,
  defineTask,
  type InputOf,
  type ResultOf,
} from "../../../src/index.ts";

const exportCsv = declareTask({
  name: "export",
  input: z.object({ tenant: z.string(), rows: z.number().default(10) }),
  output: z.object({ at: z.date() }),
  unique: ({ tenant }) => tenant,
  tags: ({ tenant, rows }) => [tenant, rows.toFixed()],
});
const count = declareTask<{ text: string }, number>({ name: "count", unique: ({ text }) => text });

test("types: a declaration types its input and its result", () => {
  type Input = { tenant: string; rows?: number | undefined };
  expectTypeOf<InputOf<typeof exportCsv>>().toEqualTypeOf<Input>();
  expectTypeOf<ResultOf<typeof exportCsv>>().toEqualTypeOf<{ at: string }>();
  expectTypeOf<ResultOf<typeof count>>().toEqualTypeOf<number>();
  const bare = declareTask({ name: "bare", input: z.string() });
  expectTypeOf<ResultOf<typeof bare>>().toEqualTypeOf<unknown>();
  const tick = declareTask({ name: "tick", output: z.number() });
  expectTypeOf<ResultOf<typeof tick>>().toEqualTypeOf<number>();
  void (() => [
    tick.delay(),
    // @ts-expect-error: a tenant is text
    exportCsv.delay({ tenant: 7 }),
    // @ts-expect-error: a declaration has no handler
    declareTask({ name: "a", run: () => {} }),
    // @ts-expect-error: a Date arrives as text
    declareTask<{ at: Date }>({ name: "a" }).delay({ at: new Date() }),
  ]);
});

test("types: an implementation must fit its declaration", () => {
  const task = exportCsv.implement({ run: async ({ rows }) => ({ at: new Date(rows) }) });
  expectTypeOf<ResultOf<typeof task>>().toEqualTypeOf<{ at: string }>();
  count.derive({ name: "count.long", priority: 1 }).implement({ run: ({ text }) => text.length });
  // @ts-expect-error: the result is a number
  count.implement({ run: ({ text }) => text });
  // @ts-expect-error: the input has no such field
  count.implement({ run: ({ size }: { size: number }) => size });
});

test("types: a declaration is a step, a part and the task of a schedule", () => {
  const parent = defineTask({ name: "parent", run: (_, ctx) => ctx.run(count, { text: "a" }) });
  expectTypeOf<ResultOf<typeof parent>>().toEqualTypeOf<number>();
  const both = chain(count, declareTask<number, string>({ name: "spell" }));
  expectTypeOf<ResultOf<typeof both>>().toEqualTypeOf<string>();
  defineSchedule({ name: "a", task: count, input: { text: "a" }, every: "1h" });
  // @ts-expect-error: it needs its input
  defineSchedule({ name: "a", task: count, every: "1h" });
});
