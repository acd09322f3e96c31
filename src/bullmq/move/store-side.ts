/** A queue of `etask/bullmq`. */
import type { App, ScheduleView, TaskView } from "../../index.ts";
import { runsLeft } from "../iterations.ts";
import { cronOf } from "../patterns.ts";
import type { Queue } from "../queue.ts";
import { localTimeZone } from "../repeat.ts";
import { schedulerOf, schedulesOf } from "../schedulers.ts";
import { jobInputOf, pack, stateOf } from "../stored-job.ts";
import type { StoredQueue } from "../stored-queue.ts";
import {
  type Contents,
  carriedTemplateOptions,
  emptyContents,
  type MovedJob,
  type MovedScheduler,
  movedJob,
  type Side,
} from "./side.ts";

const PAGE_SIZE = 100;
const BULLMQ_KEYS =
  "id|meta|events|marker|pc|wait|paused|prioritized|delayed|active|completed|failed|repeat|" +
  "limiter|stalled|stalled-check|waiting-children";
/** Ids that BullMQ refuses, the names of its own keys, and ids like those that replace them. */
const RESERVED_ID = new RegExp(`:|^(-?\\d+|moved-.*|${BULLMQ_KEYS})$`);

/** `stored` is the open form of `queue`. */
export class StoreSide implements Side {
  readonly place = "etask's store";
  readonly takesRepeatables = true;
  readonly queue: Queue;
  readonly #stored: StoredQueue;

  constructor(queue: Queue, stored: StoredQueue) {
    this.queue = queue;
    this.#stored = stored;
  }

  async exists(): Promise<boolean> {
    const { app, prefix } = this.#stored;
    const { items } = await app.tasks.list({ prefix, limit: 1 });
    return items.length > 0 || (await schedulesOf(this.#stored)).length > 0;
  }

  workerCount(): Promise<number> {
    return this.queue.getWorkersCount();
  }

  async obstacles(): Promise<string[]> {
    const active = await this.queue.getActive();
    return active.map(({ id }) => `The job ${id} is running. Let a Worker finish it.`);
  }

  globalConcurrency(): Promise<number | null> {
    return this.#stored.concurrency.get();
  }

  async setGlobalConcurrency(count: number | null): Promise<void> {
    const { concurrency } = this.#stored;
    await (count === null ? concurrency.remove() : concurrency.set(count));
  }

  async contents(): Promise<Contents> {
    const { app, key, prefix } = this.#stored;
    const filter = { prefix, name: key, state: ["pending", "scheduled"] as const };
    const found: { id: string; dueAt: number; order: number }[] = [];
    let cursor: string | undefined;
    do {
      const page = await app.tasks.list({ ...filter, limit: PAGE_SIZE, ...(cursor && { cursor }) });
      for (const task of page.items) {
        const id = this.#stored.jobId(task.id, jobInputOf(task.input));
        found.push({ id, dueAt: dueTimeOf(task), order: Number(task.createdAt) });
      }
      cursor = page.cursor;
    } while (cursor);
    const { jobs, schedulers, replaced } = emptyContents();
    found.sort((one, other) => one.order - other.order);
    for (const { id, dueAt } of found) jobs.set(id, () => this.#job(id, dueAt));
    for (const schedule of await schedulesOf(this.#stored)) {
      if (!schedule.nextRun && !schedule.paused) continue;
      schedulers.set(schedulerOf(schedule).key, () => movedScheduler(app, schedule));
    }
    return { jobs, schedulers, replaced };
  }

  async restore({ id, own, attemptsMade, dueAt }: MovedJob): Promise<void> {
    const task = await this.#stored.find(id);
    if (!task) return;
    const held = jobInputOf(task.input);
    // A job that has a hashed id needs `jobId` to tell it.
    const jobId = own.jobId ?? (this.#stored.jobId(task.id) === id ? undefined : id);
    const input = {
      ...held,
      opts: pack({ ...held.opts, ...own, jobId }),
      ...(dueAt > 0 && own.delay && { timestamp: dueAt - own.delay }),
      ...(attemptsMade > 0 && { attemptsOffset: attemptsMade }),
    };
    await this.#stored.app.tasks.edit(task.id, { input });
  }

  async #job(id: string, dueAt: number): Promise<MovedJob | undefined> {
    const job = await this.queue.getJob(id);
    if (!job) return undefined;
    const tree = await this.#stored.app.tasks.tree(this.#stored.taskId(id));
    if (tree?.steps.length) {
      throw new Error("It has steps, which BullMQ would run again. Let a Worker finish it.");
    }
    return movedJob(job, RESERVED_ID.test(id) ? `moved-${encodeURIComponent(id)}` : id, dueAt);
  }
}

function dueTimeOf(task: TaskView): number {
  return stateOf(task) === "delayed" ? Number(task.dueAt ?? 0) : 0;
}

async function movedScheduler(app: App, schedule: ScheduleView): Promise<MovedScheduler> {
  if (schedule.paused) {
    throw new Error(
      `It is paused, which BullMQ lacks. Run: etask schedules resume ${schedule.name}`,
    );
  }
  const { name, template, next, pattern, every, endDate, ...given } = schedulerOf(schedule);
  if (pattern) cronOf(pattern);
  const job = { name, data: template?.data, opts: carriedTemplateOptions(template?.opts) };
  const limit = given.limit && (await runsLeft(app, schedule));
  const { repeat, repeatable } = jobInputOf(schedule.input);
  if (repeatable) {
    // Its options stay as they are, because its key is made of them.
    const count = limit && Number(given.limit) - limit;
    return { isRepeatable: true, repeat: { ...repeat, count }, template: job };
  }
  // BullMQ 6 does not read `utc`.
  const { timeZone } = schedule;
  const isLocal = timeZone === localTimeZone() && !repeat?.utc;
  const tz = isLocal ? given.tz : (timeZone ?? given.tz);
  return {
    repeat: { pattern, every, tz, endDate, limit, startDate: every ? next : given.startDate },
    template: job,
  };
}
