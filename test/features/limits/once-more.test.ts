import { expect, expectTypeOf, test } from "vitest";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld } from "../../support/world.ts";
import { permitsIn } from "./support.ts";

interface Change {
  readonly page: string;
  readonly version: number;
}

test("unique: what is called for while a task runs is done once more, with the last input", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  let running = 0;
  const index = defineTask<Change, number>({
    name: "index",
    unique: { key: ({ page }) => page, again: true },
    run: async ({ page, version }) => {
      running += 1;
      expect(running).toBeLessThanOrEqual(2);
      ran.push(`${page}${version}`);
      await new Promise<void>((resolve) => world.clock.after(1_000, resolve));
      running -= 1;
      return version;
    },
  });
  expectTypeOf(index.delay).parameter(0).toEqualTypeOf<Change>();
  const app = await world.app([index]);
  await app.createWorker({ concurrency: 5 }).start();
  const first = await world.drive(index.delay({ page: "a", version: 0 }));
  await world.until(() => ran.length === 1);
  const others = [];
  for (let version = 1; version <= 10; version += 1) {
    others.push(await world.drive(index.delay({ page: "a", version })));
  }
  const elsewhere = await world.drive(index.delay({ page: "b", version: 0 }));
  expect(new Set(others.map(({ id }) => id)).size).toBe(1);
  expect(others.filter(({ created }) => created)).toHaveLength(1);
  expect(await world.drive(first.result())).toBe(0);
  expect(await world.drive(others[0]?.result() ?? Promise.reject())).toBe(10);
  expect(await world.drive(elsewhere.result())).toBe(0);
  expect(ran).toEqual(["a0", "b0", "a10"]);
  expect(permitsIn(world)).toEqual([]);
});

test("unique: with again, the call that creates a task says when it is due", async () => {
  await using world = createWorld();
  const index = defineTask({ name: "index", unique: { key: "home", again: true }, run: String });
  const app = await world.app([index]);
  const first = await world.drive(index.delay("first", { in: "1h" }));
  const { dueAt, createdAt } = (await world.drive(app.tasks.get(first.id))) ?? {};
  expect(Number(dueAt) - Number(createdAt)).toBe(3_600_000);
  for (const options of [{}, { in: "2h" }, { at: new Date(Number(createdAt) + 1_000) }] as const) {
    await world.drive(index.delay("later", options));
    const task = await world.drive(app.tasks.get(first.id));
    expect(task).toMatchObject({ state: "scheduled", input: "later", dueAt });
  }
  await expect(index.delay("a", { id: "a" })).rejects.toThrow("id cannot be combined with unique");
});

test("unique: what has failed is not put over what was called for later", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  let isAway = true;
  const index = defineTask({
    name: "index",
    unique: { key: "home", again: true },
    run: async (text: string) => {
      if (isAway) throw new Error("away");
      ran.push(text);
      await new Promise<void>((resolve) => world.clock.after(1_000, resolve));
    },
  });
  const app = await world.app([index]);
  await app.createWorker({ concurrency: 5 }).start();
  const failed = await world.drive(index.delay("old"));
  await world.drive(failed.settle());
  isAway = false;
  const running = await world.drive(index.delay("new"));
  await world.until(() => ran.length === 1);
  const refused = { code: "TASK_NOT_UNIQUE", holder: running.id };
  await expect(world.drive(failed.retry())).rejects.toMatchObject(refused);
  const waiting = await world.drive(index.delay("newest"));
  expect(await world.drive(app.tasks.retryMany({}))).toMatchObject({ retried: 0, skipped: 1 });
  await world.drive(waiting.result());
  expect(ran).toEqual(["new", "newest"]);
  await world.drive(failed.retry());
  await world.drive(failed.result());
  expect(ran).toEqual(["new", "newest", "old"]);
});

test("unique: what is to run once more must say so rightly", () => {
  const unique = { key: "a", again: "yes" } as never;
  expect(() => defineTask({ name: "n", unique, run: () => 1 })).toThrow(
    'unique.again must be true or false; got "yes".',
  );
});
