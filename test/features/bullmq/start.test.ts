import { expect, onTestFinished, test, vi } from "vitest";
import * as first from "../../../src/bullmq/index.ts";
import { createApp, StoreDeniedError, StoreFullError } from "../../../src/index.ts";
import { captureWarnings } from "../../support/warnings.ts";
import { next, open } from "./quick.ts";

/** A copy of the layer, as a bundler makes for each entry point. */
function copy(entry: string): Promise<typeof first> {
  vi.stubEnv("NODE_ENV", "development");
  onTestFinished(() => void vi.unstubAllEnvs());
  return import(new URL(`../../../dist/bullmq/index.js?${entry}`, import.meta.url).href);
}

function closing<Each extends first.QueueBase>(each: Each): Each {
  onTestFinished(() => each.close());
  return each;
}

test("bullmq: two copies of the layer share ETASK_STORE, and keep their Workers", async () => {
  const [first, second] = [await copy("instrumentation"), await copy("route")];
  vi.stubEnv("ETASK_STORE", "memory:");
  await closing(new first.Worker("mail", async () => "first")).waitUntilReady();
  await closing(new second.Worker("news", async () => "second")).waitUntilReady();
  const mail = await closing(new second.Queue("mail")).add("a", {});
  const news = await closing(new first.Queue("news")).add("a", {});
  expect([await mail.waitUntilFinished(), await news.waitUntilFinished()]).toEqual([
    "first",
    "second",
  ]);
});

test("bullmq: useApp applies to every copy of the layer, and warns if it is late", async () => {
  const warned = captureWarnings();
  const second = await copy("route");
  vi.stubEnv("ETASK_STORE", "memory:");
  await closing(new second.Queue("early")).waitUntilReady();
  const { app, work } = await open();
  first.useApp(app);
  onTestFinished(() => first.useApp(undefined));
  expect(warned()).toEqual([expect.stringContaining("useApp was called after a Queue")]);
  await work(async () => "ran").waitUntilReady();
  const job = await closing(new second.Queue("mail")).add("a", {});
  expect(await job.waitUntilFinished()).toBe("ran");
});

test("bullmq: in development, a later app on the same store stops no Worker", async () => {
  const second = await copy("route");
  const { app, work } = await open();
  const worker = work(async () => "ran");
  await worker.waitUntilReady();
  const later = await createApp({ store: app.store, logger: false });
  onTestFinished(() => later.close());
  const queue = closing(new second.Queue("mail", { app: later }));
  await closing(new second.Worker("mail", async () => "ran", { app: later })).waitUntilReady();
  expect(await queue.getWorkersCount()).toBe(2);
  const completed = next(worker, "completed");
  await queue.addBulk(Array.from({ length: 50 }, () => ({ name: "a", data: {} })));
  expect((await completed)[0]?.[1]).toBe("ran");
});

async function workerThatMeets(error: Error) {
  const { app, queue } = await open();
  const job = await queue.add("a", {});
  vi.spyOn(app.limits, "set").mockRejectedValueOnce(error);
  const worker = closing(new first.Worker("mail", async () => "ran", { app }));
  expect(await next(worker, "error")).toEqual([[error]]);
  return { worker, job };
}

test("bullmq: a Worker that is created on a full store runs after the recovery", async () => {
  const { worker, job } = await workerThatMeets(new StoreFullError("full", "no"));
  const ready = next(worker, "ready");
  expect([worker.isRunning(), await job.waitUntilFinished()]).toEqual([true, "ran"]);
  await ready;
});

test("bullmq: a Worker that cannot start is not running, and can be run again", async () => {
  const { worker, job } = await workerThatMeets(new StoreDeniedError("wrong password"));
  expect(worker.isRunning()).toBe(false);
  void worker.run();
  expect(await job.waitUntilFinished()).toBe("ran");
});
