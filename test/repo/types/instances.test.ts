import type { QueryResult } from "pg";
import { expectTypeOf, test } from "vitest";
import type { z } from "zod";
import type { Arrived, ArrivesSo } from "../../../src/base/async/arrived.ts";
import { type BaseTask, defineTask, type ResultOf, type TaskContext } from "../../../src/index.ts";

declare class Invoice {
  id: number;
  readonly note?: string;
  lines: Line[];
  private secret: string;
  save(): Promise<void>;
}
declare class Line {
  at: Date;
  total: () => number;
}
type Stored = { id: number; readonly note?: string; lines: { at: string }[] };

declare class Point {
  x: number;
  length(): number;
}

/** The shape of a result of postgres.js. */
type Rows = { at: Date }[] & { count: number };

/** Never called: only the types count. */
async function results(ctx: TaskContext, invoice: Invoice, point: Point): Promise<void> {
  const saved = await ctx.step("save", async () => invoice, {
    undo: (result) => expectTypeOf(result).toEqualTypeOf<Stored>(),
  });
  expectTypeOf(saved).toEqualTypeOf<Stored>();
  const save = defineTask({ name: "save", run: () => invoice });
  expectTypeOf(await ctx.run(save)).toEqualTypeOf<Stored>();
  const move = defineTask({ name: "move", run: async () => point });
  expectTypeOf<ResultOf<typeof move>>().toEqualTypeOf<{ x: number }>();
}

test("types: an instance arrives without its methods", () => {
  expectTypeOf(results).returns.resolves.toEqualTypeOf<void>();
  expectTypeOf<Arrived<QueryResult<{ at: Date }>>["rows"]>().toEqualTypeOf<{ at: string }[]>();
  expectTypeOf<Arrived<Rows>>().toEqualTypeOf<{ at: string }[]>();
  expectTypeOf<Arrived<bigint | null>>().toEqualTypeOf<string | bigint | null>();
});

interface Item {
  id: number;
}

declare const brand: unique symbol;
type Sorted = Item[] & { readonly __brand: "sorted" };

interface Lists {
  byName: Sorted;
  bySymbol: readonly Item[] & { readonly [brand]: true };
  byConstant: Item[] & { readonly brand: "sorted" };
  byZod: Item[] & z.$brand<"sorted">;
  ofStrings: string[] & { readonly __brand: "ids" };
  pair: [Item, Item] & { readonly __brand: "pair" };
  nonEmpty: Item[] & { 0: Item };
  recursive: Lists[] & { readonly __brand: "children" };
}

/** Never called: only the types count. */
async function brandedFields(lists: Lists): Promise<Lists> {
  const task = defineTask({ name: "lists", run: async () => lists });
  return (await task.delay()).result();
}

test("types: a list keeps its brand, and loses its data fields", () => {
  expectTypeOf(brandedFields).returns.resolves.toHaveProperty("byName");
  type Brand = { readonly __brand: "sorted" };
  type Fields = { count: number; command: string; hasMore: boolean; _total: number };
  expectTypeOf<Arrived<Date[] & Fields>>().toEqualTypeOf<string[]>();
  expectTypeOf<Arrived<Date[] & Brand & Fields>>().toEqualTypeOf<string[] & Brand>();
  expectTypeOf<Arrived<[Date, number] & Brand>[0]>().toEqualTypeOf<string>();
});

interface Box<Value> {
  value: Value;
}

/** Never called: code that has to keep compiling. */
async function generic<Value>(ctx: TaskContext, value: Value): Promise<unknown> {
  const wrapped = await ctx.step("wrap", async () => ({ value: await value, count: 1 }));
  const boxed = await ctx.step("box", (): Box<Value> => ({ value }));
  const count: number = wrapped.count;
  const task: BaseTask<void, { value: Value }> = defineTask({ name: "a", run: () => ({ value }) });
  return [wrapped.value, boxed.value, count, task];
}

/** Never called: the type of a field is computed from a type parameter. */
async function computed<Value>(ctx: TaskContext): Promise<unknown> {
  const box = <Content>() => ctx.step("box", () => ({}) as Box<Content>);
  return [
    (await box<Awaited<Value>>()).value,
    (await box<Awaited<Value> | null>()).value,
    (await box<Value[keyof Value]>()).value,
    (await box<Value | undefined>()).value,
  ];
}

test("types: data keeps its fields", () => {
  expectTypeOf(computed).returns.resolves.toEqualTypeOf<unknown>();
  expectTypeOf(generic).returns.resolves.toEqualTypeOf<unknown>();
  type Odd = { at: Date; none: undefined; absent?: never; open: unknown; id: number | bigint };
  expectTypeOf<keyof Arrived<Odd>>().toEqualTypeOf<keyof Odd>();
  expectTypeOf<Arrived<Odd>["id"]>().toEqualTypeOf<number | bigint>();
  expectTypeOf<Arrived<Record<string, Date>>>().toEqualTypeOf<Record<string, string>>();
});

test("types: an input with methods is still a mistake", () => {
  expectTypeOf<ArrivesSo<Point>>().toEqualTypeOf<false>();
  expectTypeOf<ArrivesSo<{ ids: bigint[]; at: Date }>>().toEqualTypeOf<false>();
  expectTypeOf<ArrivesSo<{ ids: bigint[]; pair: [bigint, string] }>>().toEqualTypeOf<true>();
});
