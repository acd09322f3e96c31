import { expect, test } from "vitest";
import { chain } from "../../src/canvas/index.ts";
import type { Part } from "../../src/store/part.ts";
import { createResolvingStore } from "../../src/store/resolving-store.ts";
import type { Store } from "../../src/store/store.ts";
import { StoreUnavailableError } from "../../src/store/store-errors.ts";
import { defineSignal } from "../../src/task/define/signal.ts";
import { defineTask } from "../../src/task/define/task.ts";
import { defineHeldTask } from "../support/tasks.ts";
import { createWorld } from "../support/world.ts";

/** A store whose commits go through `commit`. */
function committedBy(
  commit: (store: Store, parts: readonly Part[]) => ReturnType<Store["commit"]>,
) {
  return (store: Store): Store =>
    new Proxy(store, {
      get: (target, name) => {
        if (name === "commit") return (parts: readonly Part[]) => commit(target, parts);
        const member = Reflect.get(target, name, target);
        return typeof member === "function" ? member.bind(target) : member;
      },
    });
}

const puts = (part: Part, prefix: string) =>
  part.writes.filter(({ op, key }) => op === "put" && key.startsWith(prefix));

test("take next: while nothing else waits each step is taken with the end of the last", async () => {
  await using world = createWorld();
  const step = defineTask({ name: "step", run: (n: number) => n + 1 });
  const whole = chain(chain(step, step), chain(step, step));
  let waited = 0;
  const decorate = committedBy((store, parts) => {
    waited += parts.flatMap((part) => puts(part, "ready/")).length;
    return store.commit(parts);
  });
  const app = await world.app([step, whole], { decorate });
  await app.createWorker({ concurrency: 1 }).start();
  await world.clock.advance(1_000);
  expect(await world.drive((await whole.delay(0)).result())).toBe(4);
  expect(waited).toBe(0);
});

test("take next: a step has its turn after what waits already", async () => {
  await using world = createWorld();
  const ran: string[] = [];
  const { task: held, calls } = defineHeldTask<string>("held");
  const step = defineTask({
    name: "step",
    run: (name: unknown) => {
      ran.push(String(name));
    },
  });
  const whole = chain(held, step);
  const app = await world.app([held, step, whole]);
  await app.createWorker({ concurrency: 1 }).start();
  const handle = await whole.delay("workflow");
  await world.until(() => calls.length === 1);
  const other = await step.delay("other");
  await world.clock.advance(1_000);
  calls[0]?.end.resolve("next step");
  await world.drive(Promise.all([handle.result(), other.result()]));
  expect(ran).toEqual(["other", "next step"]);
});

test("take next: what was taken is run, also when the answer says it was not", async () => {
  await using world = createWorld();
  const go = defineSignal<number>("go");
  const ran: string[] = [];
  const step = defineTask<void>({
    name: "step",
    run: (_, { id }) => {
      ran.push(id);
    },
  });
  const task = defineTask<void, number | undefined>({
    name: "task",
    run: async (_, ctx) => {
      const [, signal] = await Promise.all([ctx.run(step), ctx.waitFor(go)]);
      return signal;
    },
  });
  const other = await world.app([], { beat: false });
  const lost: (readonly Part[])[] = [];
  const decorate = committedBy(async (store, parts) => {
    const isFirst = parts.some(
      (part) => puts(part, "task/t/").length > 0 && puts(part, "hand/")[0],
    );
    if (!isFirst || lost.length > 0) return store.commit(parts);
    lost.push(parts);
    await store.commit(parts);
    // It wakes the workflow, whose state says no more then what had been written.
    await other.backend.handle({ id: "t", revision: 0, created: false }).signal(go, 7);
    throw new StoreUnavailableError("No answer.", "unknown");
  });
  const app = await world.app([task, step], {
    decorate: (store) => createResolvingStore(decorate(store), world),
  });
  await app.createWorker({ concurrency: 4, awake: 0 }).start();
  await world.clock.advance(1_000);
  const handle = await task.delay(undefined, { id: "t" });
  expect(await world.drive(handle.result())).toBe(7);
  expect(lost).toHaveLength(1);
  expect(ran).toHaveLength(1);
});

test("take next: beside another worker every step goes through its queue", async () => {
  await using world = createWorld();
  const step = defineTask({ name: "step", run: (n: number) => n + 1 });
  const whole = chain(step, step, step);
  const taken: Part[] = [];
  const decorate = committedBy((store, parts) => {
    taken.push(...parts.filter((part) => puts(part, "hand/")[0] && puts(part, "task/t/")[0]));
    return store.commit(parts);
  });
  const app = await world.app([step, whole], { decorate });
  await Promise.all([app.createWorker().start(), app.createWorker().start()]);
  await world.clock.advance(1_000);
  expect(await world.drive((await whole.delay(0, { id: "t" })).result())).toBe(3);
  expect(taken).toEqual([]);
});
