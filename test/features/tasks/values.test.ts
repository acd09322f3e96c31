import { expect, test } from "vitest";
import { z } from "zod";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";

interface Files {
  readonly files: string[];
  more?: unknown;
}

const itself = (input: Files) => {
  input.more = input;
};

test.each([
  ["the list that it works off", (input: Files) => input.files.splice(0)],
  ["an object within itself", itself],
  ["a BigInt", (input: Files) => (input.more = 12n)],
  ["more than a task may have", (input: Files) => (input.more = "x".repeat(3_000_000))],
])(
  "values: a handler may change %s; the next attempt gets what was handed over",
  async (_, change) => {
    await using world = createWorld();
    const seen: unknown[] = [];
    const task = defineTask({
      name: "upload",
      retry: { attempts: 2, backoff: "immediate" },
      run: (input: Files, ctx) => {
        seen.push({ files: [...input.files], more: input.more, ...ctx.headers });
        change(input);
        (ctx.headers as Record<string, string>).user = "somebody else";
        if (ctx.attempt === 1) throw new Error("again");
        return "done";
      },
    });
    await (await world.app([task])).createWorker().start();
    const handle = await task.delay({ files: ["a", "b"] }, { headers: { user: "me" } });
    expect(await world.drive(handle.result())).toBe("done");
    const given = { files: ["a", "b"], more: undefined, user: "me" };
    expect(seen).toEqual([given, given]);
  },
);

test("values: what is taken by hand and changed goes back as it was", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "upload", run: (input: Files) => input.files });
  const app = await world.app([task]);
  const handle = await task.delay({ files: ["a", "b"] });
  const taken = await world.drive(app.broker.dequeue(handle.id));
  if (!taken) throw new Error("It was not taken.");
  (taken.input as Files).files.length = 0;
  await world.drive(taken.release());
  await app.createWorker().start();
  expect(await world.drive(handle.result())).toEqual(["a", "b"]);
});

const schema = z.object({ page: z.number().refine(async () => true) });

test.each([
  ["without a schema", undefined],
  ["with a schema that takes its time", schema],
])("values: each call takes its input as it is then, %s", async (_, input) => {
  await using world = createWorld();
  const task = defineTask({ name: "page", run: () => {}, ...(input && { input }) });
  const app = await world.app([task]);
  const asked = { page: 0 };
  const calls: Promise<{ id: string }>[] = [];
  for (asked.page = 1; asked.page <= 3; asked.page += 1) {
    calls.push(task.delay(asked as never), app.tasks.enqueue("page", asked));
  }
  const views = await Promise.all(calls.map(async (call) => app.backend.get((await call).id)));
  expect(views.map((view) => view?.input)).toEqual([1, 1, 2, 2, 3, 3].map((page) => ({ page })));
});

test("values: each who waits has a result of its own", async () => {
  await using world = createWorld();
  const task = defineTask({ name: "list", run: () => [1, 2] });
  const app = await world.app([task]);
  const handle = await task.delay();
  const waits = [handle.result(), handle.result()].map(async (wait) => (await wait).pop());
  await app.createWorker().start();
  expect(await world.drive(Promise.all(waits))).toEqual([2, 2]);
});

test("values: a report of progress says what was so when it was made", async () => {
  await using world = createWorld();
  const task = defineTask<void, string>({
    name: "report",
    run: (_input, ctx) => {
      const detail: { done: unknown } = { done: 1 };
      ctx.progress(10, detail);
      // The first one is being written: this one goes with the outcome.
      ctx.progress(20, detail);
      detail.done = 5n;
      return "done";
    },
  });
  await (await world.app([task])).createWorker().start();
  const handle = await task.delay();
  expect(await world.drive(handle.result())).toBe("done");
  expect((await handle.state()).progress?.detail).toEqual({ done: 1 });
});

test("values: a Date that only a schema of the worker would see as text is refused at once", async () => {
  await using world = createWorld();
  const run = ({ at }: { at: Date }) => at.getTime();
  const strict = defineTask({ name: "strict", input: z.object({ at: z.date() }), run });
  const any = defineTask({ name: "any", input: z.object({ at: z.coerce.date() }), run });
  await (await world.app([strict, any])).createWorker().start();
  const at = new Date(7);
  await expect(strict.delay({ at })).rejects.toMatchObject({ code: "INVALID_INPUT" });
  expect(await world.drive((await any.delay({ at })).result())).toBe(7);
});
