/** A moved application in virtual time, with the alerts that it has posted. */
import { onTestFinished } from "vitest";
import type { App, AppOptions } from "../../../src/app/app.ts";
import * as bull from "../../../src/bullmq/index.ts";
import { createWorld } from "../../support/world.ts";

export async function openShop(messages = false, options: Partial<AppOptions> = {}) {
  const world = createWorld();
  const posts: string[] = [];
  const alerts = { send: ({ text }: { text: string }) => void posts.push(text), messages };
  const start = () => world.app([], { name: "shop", alerts, ...options });
  const app = await start();
  const opened: { close(force?: boolean): Promise<void> }[] = [];
  onTestFinished(async () => {
    await world.drive(Promise.all(opened.map((each) => each.close(true))));
    await world[Symbol.asyncDispose]();
  });
  const queue = new bull.Queue("mail", { app });
  opened.push(queue);
  return {
    world,
    app,
    queue,
    posts,
    /** Adds a job, and returns the id of its task. */
    async add(name: string, opts?: bull.JobsOptions) {
      return `bull-mail.${(await world.drive(queue.add(name, {}, opts))).id}`;
    },
    /** Starts a Worker, by default in another process. */
    async work(processor: bull.Processor, opts?: bull.WorkerOptions, own?: App) {
      const worker = new bull.Worker("mail", processor, { app: own ?? (await start()), ...opts });
      opened.push(worker);
      await world.drive(worker.waitUntilReady());
      return worker;
    },
  };
}

export async function failAlways(): Promise<never> {
  throw new TypeError("The template is missing.");
}
