import { expect, expectTypeOf, test } from "vitest";
import {
  type AnyTask,
  type App,
  createApp,
  defineTask,
  type InputOf,
  type ResultOf,
  type TaskHandle,
} from "../../../src/index.ts";

const shrink = defineTask({
  name: "photo.shrink",
  run: ({ file }: { file: string }) => ({ file, bytes: 7 }),
});
const tick = defineTask({ name: "tick", run: () => 1 });
const derived = shrink.derive({ methods: () => ({ url: () => "" }) });

test("types: a task enqueued by name has the types of its definition", async () => {
  await using app = await createApp({ store: "memory:", logger: false });
  const enqueue = (given: App) => [
    given.tasks.enqueue<typeof shrink>("photo.shrink", { file: "a.jpg" }, { id: "a" }),
    // @ts-expect-error: a file is text
    given.tasks.enqueue<typeof shrink>("photo.shrink", { file: 7 }),
    // @ts-expect-error: it needs an input
    given.tasks.enqueue<typeof shrink>("photo.shrink"),
    given.tasks.enqueue<typeof tick>("tick"),
    given.tasks.enqueue("anything", 7),
  ];
  const [photo, , , counted, other] = enqueue(app);
  expect((await photo)?.id).toBe("a");
  await Promise.all([counted, other]);
  const typed = () => app.tasks.enqueue<typeof shrink>("photo.shrink", { file: "a.jpg" });
  type Shrunk = { file: string; bytes: number };
  expectTypeOf<Awaited<ReturnType<typeof typed>>>().toEqualTypeOf<TaskHandle<Shrunk, unknown>>();
  const plain = () => app.tasks.enqueue<typeof derived>("photo.shrink", { file: "a.jpg" });
  expectTypeOf<Awaited<ReturnType<typeof plain>>>().not.toHaveProperty("url");
});

test("types: the input and result of a task have names, and any task can be enqueued", async () => {
  expectTypeOf<InputOf<typeof shrink>>().toEqualTypeOf<{ file: string }>();
  expectTypeOf<ResultOf<typeof derived>>().toEqualTypeOf<{ file: string; bytes: number }>();
  await using app = await createApp({ store: "memory:", tasks: [shrink, tick], logger: false });
  const byName: Record<string, AnyTask> = { shrink, tick, derived };
  const handle = await byName.shrink?.delay({ file: "a.jpg" });
  expect(await app.tasks.get(handle?.id ?? "")).toMatchObject({ name: "photo.shrink" });
});
