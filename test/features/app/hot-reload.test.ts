import { runInThisContext } from "node:vm";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { type App, createApp, defineTask } from "../../../src/index.ts";

const MODULE = `async (createApp, options, queues) => {
  const app = await createApp(options);
  await app.createWorker({ queues }).start();
  return app;
}`;

const define = (name: string) => defineTask({ name, run: () => name });
const shared = define("first");

afterEach(() => vi.unstubAllEnvs());

interface Load {
  env?: string;
  filename?: string;
  edit?: string;
  task?: typeof shared;
  queue?: string;
  store?: string;
}

test.each<[string, number, Load]>([
  ["with a query in its URL", 0, { filename: "/queue.js?t=2", task: define("added") }],
  ["with another text", 0, { edit: "// edited", task: define("added") }],
  ["for a task that was defined again", 0, { task: define("first") }],
  ["as a factory, with the same task", 1, {}],
  ["as a factory, with another task", 1, { task: define("added") }],
  ["as a factory, for another queue", 1, { task: define("first"), queue: "mail" }],
  ["as another file", 1, { filename: "/other.js", task: define("first") }],
  ["for another store", 1, { edit: "// edited", store: "memory:" }],
  ["in production", 1, { edit: "// edited", env: "production" }],
])("hot reload: a module that runs again %s leaves %d old workers", async (_how, left, second) => {
  vi.stubEnv("NODE_ENV", second.env ?? "development");
  const owner = await createApp({ store: "memory:" });
  onTestFinished(() => owner.close());
  const load = async (how: Load): Promise<App> => {
    const { filename = "/queue.js", edit = "", task = shared, queue = "default" } = how;
    const options = { store: how.store ?? owner.store, tasks: [task], logger: false };
    const app = await runInThisContext(MODULE + edit, { filename })(createApp, options, [queue]);
    onTestFinished(() => app.close());
    return app;
  };
  const old = await load({});
  await load(second);
  expect(old.ownWorkers.filter(({ stopping }) => !stopping)).toHaveLength(left);
  const { task = shared, queue = "default" } = second;
  // The delay needs a Beat, which the old worker had.
  expect(await (await task.delay(undefined, { queue, in: 10 })).result()).toBe(task.name);
});
