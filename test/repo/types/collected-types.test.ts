import { expectTypeOf, test } from "vitest";
import { z } from "zod";
import {
  type BaseTask,
  type CollectedTask,
  collected,
  declareTask,
  type InputOf,
  type ResultOf,
} from "../../../src/index.ts";

interface Note {
  readonly user: string;
}

const input = z.object({ user: z.string(), size: z.string().transform(Number) });
type Given = z.input<typeof input>;
type Parsed = z.output<typeof input>;

test("collected types: a schema gives the item of the call, and the list of the handler", () => {
  const notify = collected(
    {
      name: "notify",
      input,
      tags: (item) => [expectTypeOf(item).toEqualTypeOf<Parsed>() ? item.user : ""],
      onFailed: (failed) => expectTypeOf(failed.input).toEqualTypeOf<Parsed[]>(),
    },
    { key: (item) => item.user, wait: "1m" },
    async (items) => {
      expectTypeOf(items).toEqualTypeOf<Parsed[]>();
      return { at: new Date(0) };
    },
  );
  expectTypeOf<InputOf<typeof notify>>().toEqualTypeOf<Given>();
  expectTypeOf<ResultOf<typeof notify>>().toEqualTypeOf<{ at: string }>();
  expectTypeOf(notify).toExtend<BaseTask<Given, { at: string }>>();
  notify.derive({
    name: "other",
    onFailed: (failed) => expectTypeOf(failed.input).toEqualTypeOf<Parsed[]>(),
  });
});

test("collected types: without a schema, the handler or the key gives the item", () => {
  const send = (notes: Note[]) => notes.length;
  const byHandler = collected({ name: "a" }, { key: (note) => note.user, wait: "1m" }, send);
  expectTypeOf(byHandler).toEqualTypeOf<CollectedTask<Note, number>>();
  const withContext = collected(
    { name: "b" },
    { key: (note: Note) => note.user, wait: "1m" },
    (notes: Note[], ctx) => notes.length + ctx.attempt,
  );
  expectTypeOf(withContext).toEqualTypeOf<CollectedTask<Note, number>>();
  const byKey = collected(
    { name: "c" },
    { key: (note: Note) => note.user, wait: "1m" },
    (notes, ctx) => notes.length + ctx.attempt,
  );
  expectTypeOf(byKey).toEqualTypeOf<CollectedTask<Note, number>>();
  const dated = collected({ name: "d" }, { key: () => "", wait: "1m" }, (_: { at: Date }[]) => {});
  const calls = () => {
    // @ts-expect-error: a call takes one item
    byKey.delay([{ user: "ann" }]);
    // @ts-expect-error: JSON would change the item
    dated.delay({ at: new Date(0) });
    collected(
      { name: "e" },
      // @ts-expect-error: TypeScript reads this before a handler with an untyped parameter
      { key: (note) => note.user, wait: "1m" },
      (notes: Note[], ctx) => notes.length + ctx.attempt,
    );
  };
  expectTypeOf(calls).toBeFunction();
});

test("collected types: a declaration's handler gets the list", () => {
  const declared = collected(declareTask({ name: "notify", input }), {
    key: (item) => item.user,
    wait: "1m",
  });
  const implemented = declared.implement({
    run: (items) => expectTypeOf(items).toEqualTypeOf<Parsed[]>(),
  });
  expectTypeOf<InputOf<typeof implemented>>().toEqualTypeOf<Given>();
});
