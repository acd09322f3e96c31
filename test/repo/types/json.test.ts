import { expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import type { Arrived, ArrivesSo } from "../../../src/base/async/arrived.ts";
import {
  type App,
  defineSignal,
  defineTask,
  type ResultOf,
  type Signal,
} from "../../../src/index.ts";
import { testApp } from "../../../src/testing/index.ts";

type Json = null | string | number | boolean | Json[] | { [key: string]: Json };
type Expression = number | [string, Expression, Expression];
type Dates = Date | Dates[];

/** The shape of Prisma's `JsonValue`. */
type Column = string | null | { [Key in string]?: Column } | Columns;
interface Columns extends Array<Column> {}

/** The shape of `ModelMessage` in the `ai` package. */
interface Message {
  content: string | { data: Bytes | URL | { type: "data"; data: Bytes } | Link }[];
  providerOptions?: Record<string, Json>;
}
type Bytes = string | Uint8Array | ArrayBuffer | Buffer;
type Link = { type: "url"; url: URL };

test("types: recursive JSON and messages are inputs, results and results of steps", async () => {
  const typed = defineTask({
    name: "typed",
    run: (input: { data: Json }, ctx) => ctx.step("read", () => input.data),
  });
  const checked = defineTask({
    name: "checked",
    input: z.object({ data: z.json() }),
    run: (input, ctx) => ctx.run(typed, input),
  });
  const chat = defineTask({
    name: "chat",
    run: (messages: Message[], ctx): Promise<Message[]> => ctx.step("ask", () => messages),
  });
  expectTypeOf<ResultOf<typeof checked>>().toEqualTypeOf<Json>();
  await using t = await testApp({ tasks: [typed, checked, chat] });
  expect(await t.run(checked, { data: [{ a: null }] })).toEqual([{ a: null }]);
  const handle = await chat.delay([{ content: "hi" }]);
  const answer: Message[] = await t.until(handle.result());
  expect(answer).toEqual([{ content: "hi" }]);
});

test("types: only inputs that JSON changes are refused", () => {
  expectTypeOf<ArrivesSo<Column>>().toEqualTypeOf<true>();
  expectTypeOf<ArrivesSo<Expression>>().toEqualTypeOf<true>();
  expectTypeOf<ArrivesSo<Dates>>().toEqualTypeOf<false>();
  expectTypeOf<ArrivesSo<string | Buffer>>().toEqualTypeOf<false>();
  expectTypeOf<ArrivesSo<Uint8Array>>().toEqualTypeOf<false>();
  expectTypeOf<ArrivesSo<{ link?: Link }>>().toEqualTypeOf<false>();
  expectTypeOf<Arrived<{ data: Json; at: Date }>["at"]>().toEqualTypeOf<string>();
});

/** Never called: only the types count. */
function send<Value>({ tasks }: App, generic: Signal<Value>, value: Value) {
  const decided = defineSignal<{ ok: boolean }, Date>("decided");
  // @ts-expect-error The value has another type.
  tasks.signal("a", decided, { ok: "false" });
  // @ts-expect-error The value is missing.
  tasks.signal("a", decided);
  // @ts-expect-error The value is missing.
  tasks.ask("a", decided, undefined);
  // @ts-expect-error The field has another name.
  tasks.ask("a", decided, { okay: true });
  tasks.signal("a", defineSignal("go"));
  tasks.signal("a", "by-name");
  tasks.signal("a", generic, value, { id: "once" });
  tasks.ask<number>("a", "by-name", 1);
  return tasks.ask("a", decided, { ok: true }, { timeout: "1s" });
}

test("types: a signal that is sent by task id takes only its own value", () => {
  expectTypeOf(send).returns.resolves.toEqualTypeOf<string>();
});
