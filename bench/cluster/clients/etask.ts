import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Job } from "../../peers/contender.ts";
import { type Handler, type Member, type Producer, type Setup, WAIT_MS_MAX } from "../protocol.ts";

/** Starts one worker for all queues. */
export async function startWorker(setup: Setup, run: Handler): Promise<Member> {
  const { app, close } = await open(setup, run);
  await app.createWorker({ queues: setup.queues, concurrency: setup.load.concurrency }).start();
  return { close };
}

/** Opens an app without a worker. */
export async function openProducer(setup: Setup): Promise<Producer> {
  const { task, close } = await open(setup, async () => {});
  return {
    send: async (job, queue) => {
      const handle = await task.delay(job, { queue });
      if (setup.load.name === "awaited") await handle.result({ timeout: WAIT_MS_MAX });
    },
    close,
  };
}

/** Loads etask from a built checkout, or else from this one. */
export function importEtask(checkout: string | undefined): Promise<typeof import("etask")> {
  return import(checkout ? pathToFileURL(join(checkout, "dist/index.js")).href : "etask");
}

async function open({ connection, load, checkout }: Setup, run: Handler) {
  const { createApp, defineTask, openStore } = await importEtask(checkout);
  const running = load.runningMax;
  const key = ({ customer }: Job) => customer;
  const task = defineTask({ name: "job", run, ...(running && { limit: { running, key } }) });
  // Apps that are given the same URL would share their connections and commits.
  const store = await openStore(String(connection.url));
  const app = await createApp({ store, tasks: [task] });
  const close = async () => {
    await app.close();
    await store.close();
  };
  return { app, task, close };
}
