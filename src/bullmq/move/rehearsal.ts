/** Finds out whether the layer accepts a job or a scheduler, by adding it to a store in memory. */
import { systemClock } from "../../base/time/clock.ts";
import { type App, type AppOptions, createApp } from "../../index.ts";
import { isEtcd } from "../apps.ts";
import { requireRemoval } from "../job-options.ts";
import { Queue } from "../queue.ts";
import { addMoved, addMovedScheduler } from "./copies.ts";
import type { MovedJob, MovedScheduler } from "./side.ts";

/** The store is replaced after so many uses, because it keeps all that it was given. */
const USES_MAX = 100;

/** Stands in for a queue of the app with these options. Its methods throw what that queue would. */
export class Rehearsal implements AsyncDisposable {
  readonly #name: string;
  readonly #options: AppOptions;
  readonly #isEtcd: boolean;
  #open: { readonly app: App; readonly queue: Queue; uses: number } | undefined;

  constructor(name: string, options: AppOptions, url: string | undefined) {
    this.#name = name;
    this.#options = { ...options, store: "memory:", logger: false };
    this.#isEtcd = isEtcd(url);
  }

  async job(job: MovedJob): Promise<void> {
    if (this.#isEtcd) requireRemoval(job.opts);
    await addMoved(await this.#queue(), job);
  }

  async scheduler(key: string, moved: MovedScheduler): Promise<void> {
    const { template, next = 0 } = moved;
    if (this.#isEtcd) requireRemoval(template.opts ?? {});
    const queue = await this.#queue();
    await addMovedScheduler(queue, key, moved);
    const ours = (await queue.getJobScheduler(key))?.next ?? next;
    await queue.removeJobScheduler(key);
    if (ours === next || next <= systemClock.now()) return;
    const [here, there] = [ours, next].map((time) => new Date(time).toISOString());
    throw new Error(
      `Its next job would be due at ${here}, not at ${there}. Set TZ to the time zone of your ` +
        "servers, or give it a tz.",
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#open?.queue.close();
    await this.#open?.app.close();
    this.#open = undefined;
  }

  async #queue(): Promise<Queue> {
    if (this.#open?.uses === USES_MAX) await this[Symbol.asyncDispose]();
    if (!this.#open) {
      const app = await createApp(this.#options);
      this.#open = { app, queue: new Queue(this.#name, { app }), uses: 0 };
    }
    this.#open.uses += 1;
    return this.#open.queue;
  }
}
