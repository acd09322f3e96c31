import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { importEtask } from "../../cluster/clients/etask.ts";
import type { Handler, Member } from "../../cluster/protocol.ts";
import type { Job } from "../../peers/contender.ts";
import { PARTS, type Producer, type Setup, SLOTS } from "../protocol.ts";

/** Starts a worker in an app of its own. */
export async function startWorker(setup: Setup, run: Handler): Promise<Member> {
  const { app, close } = await open(setup, run);
  await app.createWorker({ concurrency: SLOTS }).start();
  return { close };
}

/** Opens an app without a worker. */
export async function openProducer(setup: Setup): Promise<Producer> {
  const { shapes, close } = await open(setup, async () => {});
  return {
    send: async (job, shape, awaited) => {
      const handle = await shapes[shape].delay(job);
      if (awaited) await handle.result();
    },
    close,
  };
}

async function open({ url, purpose, checkout }: Setup, run: Handler) {
  const { createApp, defineTask, openStore } = await importEtask(checkout);
  const { chain }: typeof import("etask/canvas") = await import(
    checkout ? pathToFileURL(join(checkout, "dist/canvas/index.js")).href : "etask/canvas"
  );
  const limit = { running: 1, key: () => "key" };
  const task = defineTask({ name: purpose, run, ...(purpose === "keyed" && { limit }) });
  const link = defineTask({ name: "link", run: (job: Job) => run(job).then(() => job) });
  const steps = defineTask({
    name: "steps",
    run: async (job: Job, ctx) => {
      for (let part = 0; part < PARTS; part += 1) await ctx.step(`part-${part}`, () => run(job));
    },
  });
  const children = defineTask({
    name: "children",
    run: async (job: Job, ctx) => {
      for (let part = 0; part < PARTS; part += 1) await ctx.run(task, job, { as: `part-${part}` });
    },
  });
  // Apps that are given the same URL would share their connections and commits.
  const store = await openStore(url);
  const app = await createApp({ store, tasks: [task, link, steps, children] });
  const close = async () => {
    await app.close();
    await store.close();
  };
  const shapes = { task, steps, children, chain: chain(link, link, link, link, link) };
  return { app, shapes, close };
}
