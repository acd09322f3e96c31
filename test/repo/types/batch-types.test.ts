import { expectTypeOf, test } from "vitest";
import { z } from "zod";
import { type BaseTask, batched, defineTask, snooze } from "../../../src/index.ts";

interface Row {
  readonly city: string;
}

const insertMany = async (rows: Row[]) => rows.map((_, id) => ({ id, at: new Date(0) }));

test("batch types: input follows from the schema, output from the list", () => {
  const insert = batched(
    {
      name: "rows.insert",
      input: z.object({ city: z.string(), size: z.string().transform(Number) }),
      progress: z.object({ disk: z.number() }),
      unique: ({ city }) => city,
    },
    { size: 100, wait: "1s" },
    async (rows, ctx) => {
      expectTypeOf(rows).toEqualTypeOf<{ city: string; size: number }[]>();
      ctx.tasks[0]?.progress(50, { disk: 1 });
      return await insertMany(rows);
    },
  );
  expectTypeOf(insert).toEqualTypeOf<
    BaseTask<{ city: string; size: string }, { id: number; at: string }, { disk: number }>
  >();
});

test("batch types: without a schema the input is what the handler says it is", () => {
  const insert = batched({ name: "rows.insert" }, { size: 100 }, insertMany);
  expectTypeOf(insert).toEqualTypeOf<BaseTask<Row, { id: number; at: string }>>();
});

test("batch types: errors and directives in the list are no results", () => {
  const insert = batched({ name: "rows.insert" }, { size: 100 }, (rows: Row[]) =>
    rows.map(({ city }) => {
      if (city === "") return new TypeError("no city");
      if (city === "Atlantis") return snooze("1d");
      return { city, id: 1 };
    }),
  );
  expectTypeOf(insert).toEqualTypeOf<BaseTask<Row, { city: string; id: number }>>();
  // Data may look much like an error.
  const greet = batched({ name: "greet" }, { size: 100 }, (rows: Row[]) =>
    rows.map(({ city }) => ({ name: city, message: "hello" })),
  );
  expectTypeOf(greet).toEqualTypeOf<BaseTask<Row, { name: string; message: string }>>();
  const each = batched({ name: "rows.insert" }, { size: 100 }, (rows: Row[]) =>
    rows.map(async ({ city }) => city.length),
  );
  expectTypeOf(each).toEqualTypeOf<BaseTask<Row, number>>();
  const either = batched({ name: "rows.insert" }, { size: 100 }, async (rows: Row[]) => {
    if (rows.length > 1) return rows.map(({ city }) => city.length);
    return rows.map(async ({ city }) => city);
  });
  expectTypeOf(either).toEqualTypeOf<BaseTask<Row, number | string>>();
});

test("batch types: a task that exists keeps its input and the methods of its handles", () => {
  const insert = defineTask({ name: "rows.insert", run: (row: Row) => row.city }).derive({
    methods: (handle) => ({ page: () => `/rows/${handle.id}` }),
  });
  const together = batched(insert, { size: 100 }, (rows) => {
    expectTypeOf(rows).toEqualTypeOf<Row[]>();
    return rows.map((_, index) => index);
  });
  expectTypeOf(together.delay).parameter(0).toEqualTypeOf<Row>();
  type Handle = ReturnType<typeof together.handle>;
  expectTypeOf<Handle["page"]>().returns.toEqualTypeOf<string>();
  expectTypeOf<Handle["result"]>().returns.resolves.toEqualTypeOf<number>();
});

test("batch types: no steps, no handler in the definition, a list as result", () => {
  // @ts-expect-error: its handler is the third argument
  const two = () => batched({ name: "a", run: () => 1 }, { size: 2 }, (rows: Row[]) => rows);
  // @ts-expect-error: one result is no list
  const one = () => batched({ name: "a" }, { size: 2 }, (rows: Row[]) => rows.length);
  const steps = () =>
    batched({ name: "a" }, { size: 2 }, async (rows: Row[], ctx) => {
      // @ts-expect-error: a batch has no steps
      await ctx.step("one", () => 1);
      return rows;
    });
  expectTypeOf([two, one, steps]).toBeArray();
});
