import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { type App, createApp } from "../../../src/index.ts";
import { defineTask } from "../../../src/task/define/task.ts";

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc") as () => void;
const echo = defineTask({ name: "echo", run: (input: string) => input });

const THINGS: Readonly<Record<string, (app: App) => Promise<object>>> = {
  "a worker that has stopped": async (app) => {
    const worker = app.createWorker();
    await worker.start();
    await worker.stop();
    return worker;
  },
  "an app that is closed": async ({ store }) => {
    const app = await createApp({ store });
    await (await app.tasks.enqueue("echo", "hello", { in: "1h" })).cancel();
    await app.close();
    return app;
  },
  "the handle of a task that has ended": async (app) => {
    const handle = await app.tasks.enqueue("echo", "hello", { in: "1h" });
    const settled = handle.settle();
    await handle.cancel();
    await settled;
    return handle;
  },
  "a watch that was aborted": async (app) => {
    const stop = new AbortController();
    const watch = app.backend.watch({ signal: stop.signal });
    const next = watch.next();
    await app.tasks.enqueue("echo", "hello", { in: "1h" });
    stop.abort();
    await next;
    return watch;
  },
};

test.each(Object.entries(THINGS))("memory: %s is kept by nobody", async (_what, make) => {
  await using app = await createApp({ store: "memory:", tasks: [echo], beat: false });
  const made = new WeakRef(await make(app));
  // What was awaited last may still be on the stack's way out.
  for (let iteration = 0; iteration < 10 && made.deref(); iteration += 1) {
    await systemClock.sleep(1);
    collect();
  }
  expect(made.deref()).toBeUndefined();
});
