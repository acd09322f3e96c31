import { expect, expectTypeOf, test } from "vitest";
import { chain, each, group } from "../../../src/canvas/index.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type { RangeOptions, RangePage } from "../../../src/store/store.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

interface Page {
  readonly html: string;
}

const fetchPage = defineTask({
  name: "page.fetch",
  run: (url: string): Page => ({ html: `${url} is here` }),
});
const words = defineTask({ name: "page.words", run: (page: Page) => page.html.split(" ") });
const size = defineTask({ name: "page.size", run: ({ html }: Page) => html.length });
const count = defineTask({ name: "count", run: (all: string[]) => all.length });
const sum = defineTask({ name: "sum", run: (all: number[]) => all.reduce((a, b) => a + b, 0) });
const report = defineTask({
  name: "report",
  run: ({ list, size }: { list: string[]; size: number }) => `${list[0]} ${size}`,
});
const tasks = [fetchPage, words, size, count, sum, report];

test("canvas: results flow from left to right, through groups and lists", async () => {
  await using world = createWorld();
  const app = await world.app(tasks);
  await app.createWorker({ concurrency: 5 }).start();
  const length = chain(fetchPage, words, count);
  expect(await world.drive((await length.delay("a")).result())).toBe(3);
  const chord = chain(fetchPage, group({ list: words, size }), report);
  expect(await world.drive((await chord.delay("ab", { id: "c" })).result())).toBe("ab 10");
  const ids = (await app.tasks.list({ prefix: "c/" })).items.map(({ id }) => id);
  expect(ids).toEqual([
    "c/1.page.fetch",
    "c/2.list.page.words",
    "c/2.size.page.size",
    "c/3.report",
  ]);
  const total = chain(each(length, { chunk: 2 }), sum);
  expect(await world.drive((await total.delay(["a", "b", "c"])).result())).toBe(9);
});

test("canvas: a list in chunks, and what is put together is scheduled and cancelled", async () => {
  await using world = createWorld();
  const app = await world.app(tasks);
  await app.createWorker({ concurrency: 5 }).start();
  const sizes = chain(each(fetchPage, { chunk: 10 }), each(size, { chunk: 10 }), sum);
  const urls = Array.from({ length: 95 }, (_, index) => `u${index % 10}`);
  const handle = await sizes.delay(urls, { id: "s", in: "1m" });
  expect((await handle.state()).state).toBe("scheduled");
  expect(await world.drive(handle.result())).toBe(95 * 10);
  expect((await app.tasks.list({ prefix: "s/1" })).items).toHaveLength(10);
  await app.schedules.create("nightly", { task: sizes, input: ["a"], every: "1h" });
  await world.drive(app.schedules.trigger("nightly"));
  const ended = async () =>
    (await app.tasks.list({ prefix: "nightly", name: "etask.canvas", state: "succeeded" })).items;
  await world.until(async () => (await ended()).length === 1);
  expect((await ended())[0]?.result).toBe(9);
});

test("canvas: what does not fit is a mistake at its place", () => {
  expectTypeOf(chain(fetchPage, words, count)).toEqualTypeOf<BaseTask<string, number>>();
  expectTypeOf(each(count)).toEqualTypeOf<BaseTask<readonly string[][], number[]>>();
  // @ts-expect-error: count wants words, not a page.
  chain(fetchPage, count);
  const both = defineTask({ name: "both", run: (_: Page & { readonly url: string }) => 1 });
  // @ts-expect-error: both wants a url as well.
  chain(fetchPage, both);
  // @ts-expect-error: words wants a page, and count a list of words.
  const misfit = () => group({ words, count }).delay({ html: "" });
  expect(misfit).toBeTypeOf("function");
  expect(() => group({ "a b": words })).toThrow("a b");
  expect(() => chain(fetchPage, "words" as never)).toThrow(
    "Each part of a canvas must be a task; got",
  );
  expect(() => group({})).toThrow("A group must be an object that maps names to tasks");
  expect(() => each(count, { chunk: 0 })).toThrow("chunk must be");
});

test("canvas: a handler runs it like any other task", async () => {
  await using world = createWorld();
  const length = chain(fetchPage, words, count);
  const nested = defineTask({
    name: "nested",
    run: async (url: string, ctx) => {
      const one = await ctx.run(length, url, { as: "one" });
      const more = await ctx.map(length, [url, url], { as: "more" });
      return [one, ...(await more.toArray())];
    },
  });
  const app = await world.app([...tasks, nested]);
  await app.createWorker({ concurrency: 5 }).start();
  expect(await world.drive((await nested.delay("a")).result())).toEqual([3, 3, 3]);
});

test("canvas: parts keep where they wait, and two canvases with one key are two tasks", async () => {
  await using world = createWorld();
  const slow = defineTask({ name: "slow", run: (n: number) => n });
  const app = await world.app([slow, size]);
  await app.queues.pause("special");
  await app.createWorker({ queues: ["default", "special"] }).start();
  const special = slow.derive({ queue: "special", priority: 9 });
  const one = await chain(slow, special).delay(1, { unique: "7" });
  const other = await group({ slow }).delay(2, { unique: "7" });
  expect(await chain(slow, special).delay(1, { unique: "7" })).toMatchObject({ id: one.id });
  expect(await world.drive(other.result())).toEqual({ slow: 2 });
  const part = () => app.tasks.get(`${one.id}/2.slow`);
  await world.until(async () => (await part()) !== undefined);
  expect(await part()).toMatchObject({ queue: "special", priority: 9, state: "pending" });
});

/** Keeps what was read. */
class ReadStore extends PassingStore {
  readonly starts: string[] = [];

  override range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    this.starts.push(range.start);
    return super.range(range, options);
  }
}

test("canvas: its history is read once, and not after each step", async () => {
  await using world = createWorld();
  let store: ReadStore | undefined;
  const app = await world.app(tasks, {
    decorate: (below) => {
      store = new ReadStore(below);
      return store;
    },
  });
  await app.createWorker({ concurrency: 5 }).start();
  const whole = chain(fetchPage, group({ list: words, size }), chain(report, fetchPage));
  const handle = await whole.delay("ab", { id: "c" });
  expect(await world.drive(handle.result())).toEqual({ html: "ab 10 is here" });
  expect(store?.starts.filter((start) => start.startsWith("step/"))).toEqual(["step/c#"]);
  store?.starts.splice(0);
  // A manual retry reads it again, because any step may have to run again.
  await world.drive(handle.retry());
  expect(await world.drive(handle.result())).toEqual({ html: "ab 10 is here" });
  expect(store?.starts.filter((start) => start.startsWith("step/"))).not.toEqual([]);
});
