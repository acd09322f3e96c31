// A take is applied, its answer is lost, and the task is ended before the worker asks again.
// Whoever ends it leaves the permits to that worker, which has never heard of the attempt.
import { expect, test } from "vitest";
import type { App } from "../../../src/app/app.ts";
import { FORCE_MS } from "../../../src/broker/moves/overdue.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import { createResolvingStore } from "../../../src/store/resolving-store.ts";
import type { PartResult, Store } from "../../../src/store/store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import type { LimitsOption } from "../../../src/task/define/limit-options.ts";
import { defineTask } from "../../../src/task/define/task.ts";
import { createWorld, type World } from "../../support/world.ts";
import { permitsIn } from "./support.ts";

/** Applies the first take with permits, and loses its answer after `meanwhile`. */
class ForgetfulStore extends PassingStore {
  #meanwhile: (() => Promise<void>) | undefined;

  constructor(below: Store, meanwhile: () => Promise<void>) {
    super(below);
    this.#meanwhile = meanwhile;
  }

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    const results = await super.commit(parts);
    const meanwhile = this.#meanwhile;
    const keys = parts.flatMap(({ writes }) => writes.map(({ key }) => key));
    if (!meanwhile || !keys.some((key) => key.startsWith("permit/one/"))) return results;
    this.#meanwhile = undefined;
    await meanwhile();
    throw new StoreUnavailableError("No answer.", "unknown");
  }
}

/** An app whose first take is answered only after the tasks `ids` were cancelled by force. */
async function forgetfulApp(world: World, limit: LimitsOption<void>, ids: string[]): Promise<App> {
  const task = defineTask<void>({ name: "one", limit, run: () => {} });
  const other = await world.app([task]);
  await world.drive(other.createWorker({ queues: ["elsewhere"] }).start());
  for (const id of ids) await world.drive(task.delay(undefined, { id }));
  const cancel = async () => {
    for (const id of ids) await other.tasks.cancel(id, { grace: 0 });
    await world.clock.sleep(FORCE_MS + 2_000);
  };
  const decorate = (store: Store) => createResolvingStore(new ForgetfulStore(store, cancel), world);
  return world.app([task], { decorate });
}

test.each<[string, LimitsOption<void>, string[]]>([
  ["running", { running: 1 }, ["a"]],
  ["unfinished", { unfinished: 1 }, ["a"]],
  ["lent", { running: 100 }, ["a", "b", "c"]],
  ["starts", { starts: "1/1h" }, ["a"]],
])("limits: a worker frees the permits of a take that it never saw: %s", async (_, limit, ids) => {
  await using world = createWorld();
  const app = await forgetfulApp(world, limit, ids);
  await world.drive(app.createWorker({ concurrency: 5 }).start());
  await world.clock.advance(20_000);
  for (const id of ids) expect((await app.backend.get(id))?.state).toBe("cancelled");
  expect(permitsIn(world)).toEqual([]);
});

test("limits: a consumer frees the permits of a take that it never saw", async () => {
  await using world = createWorld();
  const app = await forgetfulApp(world, { running: 1 }, ["a"]);
  expect(await world.drive(app.tasks.take("a"))).toBeUndefined();
  expect(permitsIn(world)).toEqual([]);
});
