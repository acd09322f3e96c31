import { expectTypeOf, test } from "vitest";
import { z } from "zod";
import type { BaseTask } from "../../../src/task/define/task.ts";
import { defineTask } from "../../../src/task/define/task.ts";

interface Tree {
  readonly name: string;
  readonly children: readonly Tree[];
}
interface Dated {
  readonly at: Date;
  readonly next?: Dated;
}

/** Whatever a task returns: written before the types knew what arrives. */
async function run<In, Out, Progress>(task: BaseTask<In, Out, Progress>, input: In): Promise<Out> {
  const handle = await task.delay(input);
  const end = await handle.settle();
  return end.state === "succeeded" ? end.result : handle.result();
}

/** Likewise whoever makes tasks of functions. */
function taskOf<In, Out>(run: (input: In) => Promise<Out>): BaseTask<In, Out> {
  return defineTask({
    name: "made",
    run: (input: In, ctx) => run(input).finally(() => ctx.log("")),
  });
}

/** Never called: only the types count. */
async function calls(): Promise<void> {
  const dated = defineTask({
    name: "dated",
    run: (_input: number, ctx) => {
      ctx.progress(50, { since: new Date() });
      return { at: new Date(), list: [new Date()] as const, sum: 1 as number | undefined };
    },
    progress: undefined as never as import("@standard-schema/spec").StandardSchemaV1<
      unknown,
      { since: Date }
    >,
  });
  const handle = await dated.delay(1);
  expectTypeOf(await handle.result()).toEqualTypeOf<{
    at: string;
    list: readonly [string];
    sum: number | undefined;
  }>();
  // @ts-expect-error A text has no such method, and a text is what arrives.
  (await handle.result()).at.getTime();
  new Date((await handle.result()).at).getTime();
  const { progress } = await handle.state();
  expectTypeOf(progress?.detail).toEqualTypeOf<{ since: string } | undefined>();
  for await (const view of handle.watch()) expectTypeOf(view).toEqualTypeOf(await handle.state());

  const tree = defineTask({ name: "tree", run: (): Tree => ({ name: "root", children: [] }) });
  expectTypeOf(await (await tree.delay()).result()).toEqualTypeOf<Tree>();
  const linked = defineTask({ name: "linked", run: (): Dated => ({ at: new Date() }) });
  expectTypeOf((await (await linked.delay()).result()).next?.next?.at).toEqualTypeOf<
    string | undefined
  >();
  const anything = defineTask({ name: "anything", run: (): unknown => 1 });
  expectTypeOf(await (await anything.delay()).result()).toEqualTypeOf<unknown>();
  expectTypeOf(await run(tree, undefined)).toEqualTypeOf<Tree>();
  expectTypeOf(await run(dated, 1)).toHaveProperty("sum");
  expectTypeOf(
    await run(
      taskOf(async (n: number) => n),
      1,
    ),
  ).toEqualTypeOf<number>();
}

test("types: a Date that a handler returns or reports is text for whoever asks for it", () => {
  expectTypeOf(calls).returns.resolves.toEqualTypeOf<void>();
});

/** What a database client says of its rows. */
interface User {
  readonly id: bigint;
  readonly name: string;
  readonly roles: readonly ("admin" | "guest")[];
  readonly settings?: Record<string, unknown>;
  readonly parent: User | null;
}

/** Never called: only the types count. */
async function inputs(): Promise<void> {
  const remind = defineTask({ name: "a", run: ({ at }: { at: Date }) => at.getTime() });
  // @ts-expect-error What arrives is text, which has no such method.
  remind.delay({ at: new Date() });
  // @ts-expect-error Likewise for many.
  remind.delayMany([{ at: new Date() }]);
  const deep = defineTask({
    name: "b",
    run: async (input: { orders: readonly { paid?: Date }[] }, ctx) => ctx.log(`${input}`),
    limit: { key: () => "a", running: 1 },
  });
  // @ts-expect-error A Date in a list.
  deep.delay({ orders: [] });
  // @ts-expect-error An address is text, too.
  defineTask({ name: "c", run: (link: URL) => link.host }).delay(new URL("http://a"));

  const either = defineTask({ name: "d", run: ({ at }: { at: Date | string }) => new Date(at) });
  await either.delay({ at: new Date() });
  const text = defineTask({ name: "e", run: (at: string) => new Date(at) });
  await text.delay(new Date().toISOString());
  const schema = defineTask({
    name: "f",
    input: z.object({ at: z.coerce.date() }),
    run: ({ at }) => at.getTime(),
  });
  await schema.delay({ at: new Date() });
  // What says less than it could is no mistake.
  const user: User = { id: 1n, name: "a", roles: [], parent: null };
  await defineTask({ name: "g", run: (given: User) => given.name }).delay(user);
  await defineTask({ name: "h", run: (given: unknown) => given }).delay(new Date());
  await defineTask({ name: "i", run: (given: object) => given }).delay({});
  await defineTask<{ n: number }>({ name: "k", run: ({ n }) => n }).delay({ n: 1 });
  await defineTask({ name: "l", run: (_, ctx) => ctx.id }).delay();
  await defineTask({ name: "m", run: ([a, b]: [string, number]) => a + b }).delay(["a", 1]);
}

test("types: a handler that asks for a Date is no task, because text arrives", () => {
  expectTypeOf(inputs).returns.resolves.toEqualTypeOf<void>();
});

/** Never called: only the types count. */
async function amounts(): Promise<void> {
  const load = defineTask({ name: "a", run: () => ({ cents: 10_000n, fee: 100n }) });
  defineTask({
    name: "b",
    async run(_: undefined, ctx) {
      const { cents, fee } = await ctx.step("load", () => ({ cents: 10_000n, fee: 100n }));
      // @ts-expect-error It would join the digits.
      ctx.log(`${cents + fee}`);
      // @ts-expect-error So would this.
      ctx.log(`${cents + 100}`);
      expectTypeOf(BigInt(cents) + BigInt(fee)).toEqualTypeOf<bigint>();
    },
  });
  const { cents, fee } = await (await load.delay()).result();
  // @ts-expect-error Likewise for the result of a task.
  String(cents + fee);
}

test("types: a bigint arrives as text, which cannot be added", () => {
  expectTypeOf(amounts).returns.resolves.toEqualTypeOf<void>();
});
