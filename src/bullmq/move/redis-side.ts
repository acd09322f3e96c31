/**
 * A queue of the real BullMQ. Its keys are read directly where BullMQ's methods do not tell enough,
 * or differ between its versions 5 and 6.
 */
import { systemClock } from "../../base/time/clock.ts";
import type { Queue } from "../queue.ts";
import type { JobSchedulerJson, RepeatOptions, Untyped } from "../types.ts";
import {
  type Contents,
  carriedOptions,
  type MovedJob,
  type MovedScheduler,
  movedJob,
  type Side,
} from "./side.ts";

/** The score of a delayed job is its time, multiplied by this, plus a counter. */
const SCORES_PER_MS = 4_096;
const FLOW_KEYS = ["dependencies", "processed", "failed", "unsuccessful"];
const FINISH = "Let an old worker finish it.";

/** `redis` is a client of ioredis, and `queue` a Queue of BullMQ on it. */
export class RedisSide implements Side {
  readonly place: string;
  readonly queue: Queue;
  readonly #redis: Untyped;

  constructor(queue: Queue, redis: Untyped) {
    this.place = `Redis with the prefix ${queue.opts.prefix}`;
    this.queue = queue;
    this.#redis = redis;
  }

  async exists(): Promise<boolean> {
    return (await this.#redis.exists(this.#key("meta"), this.#key("id"))) > 0;
  }

  async workerCount(): Promise<number> {
    // The list has the clients of all databases, or a notice if the server does not tell them.
    const db = String(this.#redis.options.db ?? 0);
    return (await this.queue.getWorkers()).filter((client) => client.db === db).length;
  }

  async obstacles(): Promise<string[]> {
    const { concurrency, max } = await this.#redis.hgetall(this.#key("meta"));
    const active: string[] = await this.#redis.lrange(this.#key("active"), 0, -1);
    const parents = await this.#members("waiting-children");
    const limit = (what: string, method: string) =>
      `It has a global ${what}, which etask/bullmq lacks. Give the Workers a concurrency or a ` +
      `limiter instead, and call queue.${method}().`;
    return [
      ...(concurrency ? [limit("concurrency", "removeGlobalConcurrency")] : []),
      ...(max ? [limit("rate limit", "removeGlobalRateLimit")] : []),
      ...active.map((id) => `The job ${id} is running, or has stalled. ${FINISH}`),
      ...parents.map((id) => `The job ${id} waits for its children in a flow. ${FINISH}`),
    ];
  }

  async contents(): Promise<Contents> {
    const dueTimes = await this.#scores("delayed", SCORES_PER_MS);
    const list = async (key: string): Promise<string[]> =>
      (await this.#redis.lrange(this.#key(key), 0, -1)).reverse();
    const ids = [await list("paused"), await list("wait"), await this.#members("prioritized")];
    const { jobs, schedulers }: Contents = { jobs: new Map(), schedulers: new Map() };
    for (const id of [...ids.flat(), ...dueTimes.keys()]) {
      jobs.set(id, () => this.#job(id, dueTimes.get(id) ?? 0));
    }
    for (const [key, next] of await this.#scores("repeat", 1)) {
      const id = `repeat:${key}:${next}`;
      // Only a scheduler counts its iterations.
      if (!(await this.#redis.hexists(this.#key(`repeat:${key}`), "ic"))) {
        schedulers.set(key, () => this.#repeatable(key));
        continue;
      }
      // A scheduler goes on when its next job starts. Without such a job, it has finished.
      const job = jobs.has(id) ? await this.queue.getJob(id) : undefined;
      const scheduler = job?.attemptsStarted === 0 && (await this.queue.getJobScheduler(key));
      if (!job || !scheduler) continue;
      const isAhead = next > systemClock.now() && next <= (scheduler.endDate ?? next);
      const addsNext = isAhead && dueTimes.get(id) !== undefined;
      if (addsNext) jobs.delete(id);
      const moved = movedScheduler({ ...scheduler, next }, Object(job.opts).repeat, addsNext);
      schedulers.set(key, async () => moved);
    }
    return { jobs, schedulers };
  }

  async #job(id: string, dueAt: number): Promise<MovedJob | undefined> {
    const job = await this.queue.getJob(id);
    if (!job) return undefined;
    const { parentKey, deferredFailure } = Object(job);
    const flowKeys = FLOW_KEYS.map((suffix) => this.#key(`${id}:${suffix}`));
    if (parentKey || (await this.#redis.exists(...flowKeys)) > 0) {
      throw new Error(`It belongs to a flow, which etask/bullmq lacks. ${FINISH}`);
    }
    if (deferredFailure) throw new Error(`It is about to fail: ${deferredFailure}. ${FINISH}`);
    return movedJob(job, id, dueAt);
  }

  async #repeatable(key: string): Promise<MovedScheduler> {
    const name = (await this.#redis.hget(this.#key(`repeat:${key}`), "name")) ?? key;
    throw new Error(
      `It is the repeatable job ${name} of BullMQ 5, which cannot be moved. On BullMQ 5, add it ` +
        `with upsertJobScheduler, and call queue.removeRepeatableByKey(${JSON.stringify(key)}).`,
    );
  }

  #key(suffix: string): string {
    return `${this.queue.qualifiedName}:${suffix}`;
  }

  #members(key: string): Promise<string[]> {
    return this.#redis.zrange(this.#key(key), 0, -1);
  }

  async #scores(key: string, divisor: number): Promise<Map<string, number>> {
    // The pairs are nested or flat, depending on the client's protocol.
    const flat = (await this.#redis.zrange(this.#key(key), 0, -1, "WITHSCORES")).flat();
    const scores = new Map<string, number>();
    for (let at = 0; at < flat.length; at += 2) {
      scores.set(flat[at], Math.floor(flat[at + 1] / divisor));
    }
    return scores;
  }
}

/**
 * `given` is `opts.repeat` of the scheduler's next job. Unless the scheduler `addsNext`, that job
 * is moved by itself, and the scheduler goes on after it.
 */
function movedScheduler(
  scheduler: JobSchedulerJson & { next: number },
  given: RepeatOptions & { count?: number; offset?: number } = {},
  addsNext = true,
): MovedScheduler | undefined {
  const { name, template, next, pattern, every, tz, endDate } = scheduler;
  // Options that the layer lacks stay in `others`, and are refused.
  const { count = 1, offset: _inNext, immediately: _done, ...others } = given;
  const limit = scheduler.limit && scheduler.limit - count + (addsNext ? 1 : 0);
  const now = systemClock.now();
  if (Number(limit) < 1 || Number(endDate) < now) return undefined;
  let { startDate } = scheduler;
  if (every && addsNext) startDate = next;
  else if (every) startDate = next + every * (Math.floor(Math.max(0, now - next) / every) + 1);
  else if (!addsNext) startDate = next;
  return {
    repeat: { ...others, pattern, every, tz, startDate, endDate, limit },
    template: { name, data: template?.data, opts: carriedOptions(template?.opts) },
    ...(addsNext && { next }),
  };
}
