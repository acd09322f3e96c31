import { expectTypeOf, test } from "vitest";
import { z } from "zod";
import {
  type App,
  BaseTask,
  type Callback,
  type CallbackOptions,
  defineSignal,
  defineTask,
  type SignalOptions,
  type TaskContext,
} from "../../../src/index.ts";

const paid = defineSignal<{ cents: number }>("paid");
type Paid = { cents: number };

/** Never called: only the types count. */
async function signals(ctx: TaskContext, open: SignalOptions, ms: number | undefined) {
  expectTypeOf(await ctx.waitFor(paid)).toEqualTypeOf<Paid>();
  expectTypeOf(await ctx.waitFor(paid, { as: "a", warnAfter: "1d" })).toEqualTypeOf<Paid>();
  expectTypeOf(await ctx.waitFor(paid, { timeout: undefined })).toEqualTypeOf<Paid>();
  expectTypeOf(await ctx.waitFor(paid, { timeout: "1h" })).toEqualTypeOf<Paid | undefined>();
  expectTypeOf(await ctx.waitFor(paid, { timeout: ms })).toEqualTypeOf<Paid | undefined>();
  expectTypeOf(await ctx.waitFor(paid, open)).toEqualTypeOf<Paid | undefined>();
  const untyped = JSON.parse("{}");
  expectTypeOf(await ctx.waitFor(paid, untyped)).toEqualTypeOf<Paid | undefined>();
  const { timeout } = untyped;
  expectTypeOf(await ctx.waitFor(paid, { timeout })).toEqualTypeOf<Paid | undefined>();
}

/** Never called: only the types count. */
async function callbacks(ctx: TaskContext, open: CallbackOptions<number>, ms: number | undefined) {
  const schema = z.number();
  const endless = await ctx.callback("a", { schema });
  expectTypeOf(endless.result).returns.resolves.toEqualTypeOf<number>();
  expectTypeOf(endless).toExtend<Callback<number>>();
  expectTypeOf(await (await ctx.callback<string>("b")).result()).toEqualTypeOf<string>();
  const timed = await ctx.callback("c", { schema, timeout: "1h" });
  expectTypeOf(timed.result).returns.resolves.toEqualTypeOf<number | undefined>();
  expectTypeOf(await ctx.callback("d", { schema, timeout: ms })).toEqualTypeOf<Callback<number>>();
  expectTypeOf(await ctx.callback("e", open)).toEqualTypeOf<Callback<number>>();
}

test("types: a wait may give undefined only if it may have a timeout", () => {
  expectTypeOf(signals).returns.resolves.toBeVoid();
  expectTypeOf(callbacks).returns.resolves.toBeVoid();
});

/** Never called: only the types count. */
async function filters({ tasks }: App, queue: string | undefined) {
  await tasks.list({ queue, roots: undefined });
  await tasks.failed({ queue });
  await tasks.replay({ queue });
  // @ts-expect-error: it would show the tasks of all users
  await tasks.list({ tag: queue });
  // @ts-expect-error: it would cancel the tasks of all queues
  await tasks.cancelMany({ name: "mail", queue });
  // @ts-expect-error: it would retry the tasks of all queues
  await tasks.retryMany({ queue });
}

test("types: a list's filter and a class's options take undefined, a change's filter not", () => {
  class Mail extends BaseTask {
    readonly name = "mail";
    override readonly queue = process.env.MAIL_QUEUE;
    run(): void {}
  }
  expectTypeOf(new Mail().queue).toEqualTypeOf<string | undefined>();
  expectTypeOf(filters).returns.resolves.toBeVoid();
});

test("types: an optional callback takes undefined, and a narrower parameter as a method does", () => {
  const task = defineTask({
    name: "a",
    onFailed: undefined,
    run: (_, ctx) => ctx.step("a", (): string => "paid", { undo: (result: "paid") => result }),
  });
  const derived = task.derive({ run: undefined, mapError: (error: Error) => error.cause });
  expectTypeOf(derived).toEqualTypeOf<typeof task>();
});
