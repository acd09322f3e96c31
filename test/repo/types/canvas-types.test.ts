import { expectTypeOf, test } from "vitest";
import { chain, each, group } from "../../../src/canvas/index.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";

const words = defineTask({ name: "words", run: (text: string) => text.split(" ") });
const count = defineTask({ name: "count", run: (all: string[]) => all.length });
const quick = { queue: "quick" } as const;

test("canvas types: a derived part has the types of its base, wherever it stands", () => {
  const length = chain(words.derive(quick), count.derive(quick));
  expectTypeOf(length).toEqualTypeOf<BaseTask<string, number>>();
  expectTypeOf(
    chain(
      words,
      count.derive({ queue: "quick" }),
      defineTask({ name: "double", run: (n: number) => n * 2 }),
    ),
  ).toEqualTypeOf<BaseTask<string, number>>();
  expectTypeOf(each(words.derive(quick))).toEqualTypeOf<BaseTask<readonly string[], string[][]>>();
  expectTypeOf(group({ words: words.derive(quick), length })).toEqualTypeOf<
    BaseTask<string, { words: string[]; length: number }>
  >();
});

/** Generic code, for which the compiler does not know the types yet. */
function twice<T>(task: BaseTask<T, T>): BaseTask<T, T> {
  return chain(task, task);
}
function both<In, Out>(task: BaseTask<In, Out>): BaseTask<In, { one: Out; other: Out }> {
  return group({ one: task, other: task });
}
function summed<In, Out, Sum>(
  a: BaseTask<In, Out>,
  b: BaseTask<Out[], Sum>,
): BaseTask<readonly In[], Sum> {
  return chain(each(a), b);
}

test("canvas types: generic code can combine tasks", () => {
  expectTypeOf(twice(defineTask({ name: "inc", run: (n: number) => n + 1 }))).toEqualTypeOf<
    BaseTask<number, number>
  >();
  expectTypeOf(both(words)).toEqualTypeOf<BaseTask<string, { one: string[]; other: string[] }>>();
  expectTypeOf(summed).toBeFunction();
});
