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
  name?: string;
}

test.each<[string, number, Load]>([
  ["with a query in its URL", 0, { filename: "/queue.js?t=2", task: define("added") }],
  ["with another text", 0, { edit: "// edited", task: define("added") }],
  ["for a task that was defined again", 0, { task: define("first") }],
  ["as a factory, with the same task", 1, {}],
  ["as a factory, with another task", 1, { task: define("added") }],
  ["as a factory, for another queue", 1, { task: define("first"), queue: "mail" }],
  ["as a factory, for an app with another name", 1, { task: define("first"), name: "billing" }],
  ["with a text that renames the app", 0, { edit: "// edited", name: "billing" }],
  ["as another file", 1, { filename: "/other.js", task: define("first") }],
  ["for another store", 1, { edit: "// edited", store: "memory:" }],
  ["in production", 1, { edit: "// edited", env: "production" }],
])("hot reload: a module that runs again %s leaves %d old workers", async (_how, left, second) => {
  vi.stubEnv("NODE_ENV", second.env ?? "development");
  const owner = await createApp({ store: "memory:" });
  onTestFinished(() => owner.close());
  const load = async (how: Load): Promise<App> => {
    const { filename = "/queue.js", edit = "", task = shared, queue = "default" } = how;
    const { name = "mail", store = owner.store } = how;
    const options = { name, store, tasks: [task], logger: false };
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

test.each([
  ["mail", 0],
  ["billing", 1],
])("hot reload: evaluated as by Vite, the app %s leaves mail %d workers", async (second, left) => {
  vi.stubEnv("NODE_ENV", "development");
  await using owner = await createApp({ store: "memory:" });
  const start = runInThisContext("eval")(`${MODULE}\n//# sourceURL=/queue.js`);
  const load = (name: string, task: string): Promise<App> =>
    start(createApp, { name, store: owner.store, tasks: [define(task)], logger: false });
  await using old = await load("mail", "first");
  await using _next = await load(second, "added");
  expect(old.ownWorkers.filter(({ stopping }) => !stopping)).toHaveLength(left);
});
