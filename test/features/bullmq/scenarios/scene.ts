/**
 * A scenario is a fixed program that returns what it has observed, on BullMQ or on the layer. It
 * awaits events, and its pauses are so long that they never end. A comment `Difference:` marks what
 * is left out because "Coming from BullMQ" lists it.
 */
import { randomUUID } from "node:crypto";
import type * as Layer from "../../../../src/bullmq/index.ts";
import type { Stage } from "../judge/player.ts";
import type { Library } from "../judge/processor.ts";
import { next } from "../quick.ts";

export const HOUR = 3_600_000;
export const DAY = 24 * HOUR;

/** By their titles. */
export type Scenarios = Readonly<Record<string, (scene: Scene) => Promise<unknown>>>;

/** A new queue on one library. Closes all that it has opened. */
export class Scene implements AsyncDisposable {
  readonly library: Library;
  readonly queue: Layer.Queue;
  /** What was emitted as `error`. */
  readonly errors: Error[] = [];
  readonly #name = randomUUID();
  readonly #stage: Stage;
  readonly #opened: Layer.QueueBase[] = [];

  constructor(stage: Stage) {
    this.#stage = stage;
    this.library = stage.library;
    this.queue = this.openQueue();
  }

  /** A further Queue, by default of the same name. */
  openQueue(opts?: object, name: string = this.#name): Layer.Queue {
    return this.#keep(new this.library.Queue(name, { ...this.#stage.options, ...opts }));
  }

  work(processor: Layer.Processor, opts?: object): Layer.Worker {
    const options = { ...this.#stage.options, ...opts };
    return this.#keep(new this.library.Worker(this.#name, processor, options));
  }

  async listen(): Promise<Layer.QueueEvents> {
    const { options, eventOptions } = this.#stage;
    const events = new this.library.QueueEvents(this.#name, { ...options, ...eventOptions });
    await this.#keep(events).waitUntilReady();
    return events;
  }

  /** Adds jobs with these names. */
  add(names: readonly string[], opts?: Layer.JobsOptions): Promise<Layer.Job[]> {
    return this.queue.addBulk(names.map((name) => ({ name, data: {}, opts })));
  }

  /** Runs the jobs that are due, one at a time, and returns those that have completed. */
  async runDue(processor: Layer.Processor = async () => {}): Promise<Layer.Job[]> {
    const last = await this.queue.add("last", {}, { priority: 1_000, removeOnComplete: true });
    const worker = this.work(async (job, token) => job.id === last.id || processor(job, token));
    const completed: Layer.Job[] = [];
    await new Promise<void>((resolve) => {
      worker.on("completed", (job) => (job.id === last.id ? resolve() : completed.push(job)));
    });
    await worker.close();
    return completed;
  }

  /** Starts a Worker, and returns the jobs of its first `count` events of this name. */
  async until(event: string, count: number, processor: Layer.Processor, opts?: object) {
    const worker = this.work(processor, opts);
    const heard = await next(worker, event, count);
    await worker.close();
    return heard.map(([job]): Layer.Job => job);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // BullMQ reports an error if it is closed while it connects.
    await Promise.all(this.#opened.map((each) => each.closing ?? each.waitUntilReady()));
    await Promise.all(this.#opened.map((each) => each.close()));
  }

  #keep<Each extends Layer.QueueBase>(each: Each): Each {
    this.#opened.push(each);
    return each.on("error", (error) => this.errors.push(error));
  }
}

export function namesOf(jobs: readonly Layer.Job[]): string[] {
  return jobs.map(({ name }) => name);
}

/** `a0`, `a1` and so on. */
export function numbered(prefix: string, length: number): string[] {
  return Array.from({ length }, (_, index) => `${prefix}${index}`);
}

/** These fields of a value, unless it is missing. */
export function pick(value: object | undefined, fields: string): object | undefined {
  return value && Object.fromEntries(fields.split(" ").map((name) => [name, Object(value)[name]]));
}
