/** Queues and Workers on a store that counts what is read, and can hold back or fail calls. */

import { systemClock } from "../../../../src/base/time/clock.ts";
import { systemRandom } from "../../../../src/base/values/random.ts";
import * as bull from "../../../../src/bullmq/index.ts";
import { type AppOptions, createApp } from "../../../../src/index.ts";
import { openStore } from "../../../../src/store/open-store.ts";
import type { Part } from "../../../../src/store/part.ts";
import { PassingStore } from "../../../../src/store/passing-store.ts";
import { type KeyRange, sizeOf } from "../../../../src/store/range.ts";
import type { RangeOptions } from "../../../../src/store/store.ts";
import { useThirdLayout } from "../../../support/first-layout.ts";
import { next } from "../quick.ts";

export const HOUR = 3_600_000;
/** etcd refuses jobs that are kept for ever. */
const KEPT = { removeOnComplete: { age: 3_600 }, removeOnFail: { age: 3_600 } };

export class CountingStore extends PassingStore {
  entries = 0;
  bytes = 0;
  beforeRange = async (_range: KeyRange, _options?: RangeOptions): Promise<unknown> => undefined;
  beforeCommit = async (_parts: readonly Part[]): Promise<unknown> => undefined;

  override async range(range: KeyRange, options?: RangeOptions) {
    await this.beforeRange(range, options);
    const page = await super.range(range, options);
    this.entries += page.entries.length;
    this.bytes += sizeOf(page.entries);
    return page;
  }

  override async get(key: string) {
    const entry = await super.get(key);
    this.entries += 1;
    this.bytes += entry?.value.byteLength ?? 0;
    return entry;
  }

  override async commit(parts: readonly Part[]) {
    await this.beforeCommit(parts);
    return super.commit(parts);
  }

  /** The result of `work`, with the entries and the bytes of values that it has read. */
  async cost<Result>(work: () => Promise<Result>) {
    [this.entries, this.bytes] = [0, 0];
    const result = await work();
    return { result, entries: this.entries, bytes: this.bytes };
  }
}

/** Without the index of tasks, and with it. */
export const LAYOUTS = [3, 4] as const;

interface CountedOptions extends Pick<AppOptions, "tasks"> {
  readonly url?: string;
  readonly layout?: (typeof LAYOUTS)[number];
}

export async function openCounted({ url = "memory:", tasks = [], layout }: CountedOptions = {}) {
  const below = await openStore(url, { clock: systemClock, random: systemRandom });
  if (layout === 3) await useThirdLayout(below);
  const store = new CountingStore(below);
  const app = await createApp({ store, tasks, logger: false });
  const opened: { close(force?: boolean): Promise<void> }[] = [];
  const errors: Error[] = [];
  const keep = <Each extends bull.QueueBase>(each: Each) => {
    opened.push(each);
    return each.on("error", (error) => errors.push(error));
  };
  const queueOf = (name: string) => keep(new bull.Queue(name, { app, defaultJobOptions: KEPT }));
  const work = (processor: bull.Processor, opts?: bull.WorkerOptions, name = "mail") =>
    keep(new bull.Worker(name, processor, { app, ...opts }));
  const queue = queueOf("mail");
  const add = (count: number, opts: bull.JobsOptions = {}, text = "") =>
    queue.addBulk(
      Array.from({ length: count }, (_, n) => ({ name: "n", data: { n, text }, opts })),
    );
  /** Adds jobs, and runs them to this end. */
  const end = async (status: "completed" | "failed", count: number, text = "") => {
    await add(count, {}, text);
    const run = async () => (status === "failed" ? Promise.reject(new Error("no")) : undefined);
    const worker = work(run, { concurrency: 50 });
    await next(worker, status, count);
    await worker.close();
  };
  const dispose = async () => {
    await Promise.all(opened.map((each) => each.close(true)));
    await app.close();
    await store.close();
  };
  return { app, store, errors, queue, queueOf, work, add, end, [Symbol.asyncDispose]: dispose };
}

export const idsOf = (jobs: readonly bull.Job[]) => jobs.map(({ id }) => id);
