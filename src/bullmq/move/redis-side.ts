/**
 * A queue of the real BullMQ. Its keys are read directly where BullMQ's methods do not tell enough,
 * or differ between its versions 5 and 6.
 */
import { systemClock } from "../../base/time/clock.ts";
import { asError } from "../errors.ts";
import { requireGlobalConcurrency } from "../global-concurrency.ts";
import type { Job } from "../job.ts";
import { scheduledJobId, scheduledTimeOf } from "../names.ts";
import type { Queue } from "../queue.ts";
import type { Untyped } from "../types.ts";
import {
  isRepeatableKey,
  keyOf,
  movedRepeatable,
  movedScheduler,
  repeatIn,
} from "./redis-schedulers.ts";
import { type Contents, emptyContents, type MovedJob, movedJob, type Side } from "./side.ts";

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

  /** BullMQ 6 has no repeatable jobs. */
  get takesRepeatables(): boolean {
    return "getRepeatableJobs" in this.queue;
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
    const rateLimit =
      "It has a global rate limit, which etask/bullmq lacks. Give the Workers a limiter instead, " +
      "and call queue.removeGlobalRateLimit().";
    return [
      ...(concurrency ? obstaclesOfConcurrency(concurrency) : []),
      ...(max ? [rateLimit] : []),
      ...active.map((id) => `The job ${id} is running, or has stalled. ${FINISH}`),
      ...parents.map((id) => `The job ${id} waits for its children in a flow. ${FINISH}`),
    ];
  }

  async globalConcurrency(): Promise<number | null> {
    const stored = await this.#redis.hget(this.#key("meta"), "concurrency");
    return stored ? Number(stored) : null;
  }

  async setGlobalConcurrency(concurrency: number | null): Promise<void> {
    if (concurrency === null) await this.#redis.hdel(this.#key("meta"), "concurrency");
    else await this.#redis.hset(this.#key("meta"), { concurrency });
  }

  async contents(): Promise<Contents> {
    const dueTimes = await this.#scores("delayed", SCORES_PER_MS);
    const list = async (key: string): Promise<string[]> =>
      (await this.#redis.lrange(this.#key(key), 0, -1)).reverse();
    const ids = [await list("paused"), await list("wait"), await this.#members("prioritized")];
    const { jobs, schedulers, replaced } = emptyContents();
    for (const id of [...ids.flat(), ...dueTimes.keys()]) {
      jobs.set(id, () => this.#job(id, dueTimes.get(id) ?? 0));
    }
    const times = await this.#scores("repeat", 1);
    for (const [key, job] of await this.#nextJobs([...jobs.keys()])) {
      const id = String(job.id);
      const next = scheduledTimeOf(id);
      const listed = times.get(key);
      // The job's scheduler has been removed, or has finished.
      if (listed === undefined || next < listed) continue;
      const end = new Date(repeatIn(job).endDate || next).getTime();
      const addsNext = next > systemClock.now() && next <= end && dueTimes.has(id);
      // A scheduler counts its iterations from the start.
      const isCounted = await this.#redis.hexists(this.#key(`repeat:${key}`), "ic");
      const scheduler =
        isCounted && !isRepeatableKey(key, job) && (await this.queue.getJobScheduler(key));
      const found = { job, next, addsNext };
      const moved = scheduler ? movedScheduler(scheduler, found) : movedRepeatable(key, found);
      if (addsNext) jobs.delete(id);
      if (addsNext && id !== scheduledJobId(key, listed)) replaced.push(id);
      schedulers.set(key, async () => moved);
    }
    return { jobs, schedulers, replaced };
  }

  async restore({ id, own, attemptsMade }: MovedJob): Promise<void> {
    const opts = { ...JSON.parse(await this.#redis.hget(this.#key(id), "opts")), ...own };
    await this.#redis.hset(this.#key(id), { opts: JSON.stringify(opts), atm: attemptsMade });
  }

  /** The latest job of each scheduler and repeatable job that has not started, by its key. */
  async #nextJobs(ids: readonly string[]): Promise<Map<string, Job>> {
    const scheduled = ids.filter((id) => /^repeat:.*:\d+$/s.test(id));
    scheduled.sort((one, other) => scheduledTimeOf(one) - scheduledTimeOf(other));
    const jobs = new Map<string, Job>();
    for (const id of scheduled) {
      const job = await this.queue.getJob(id);
      if (job?.opts.repeat && !job.attemptsStarted && !job.attemptsMade) jobs.set(keyOf(job), job);
    }
    return jobs;
  }

  async #job(id: string, dueAt: number): Promise<MovedJob | undefined> {
    const job = await this.queue.getJob(id);
    if (!job) return undefined;
    const { parentKey, deferredFailure } = Object(job);
    const flowKeys = FLOW_KEYS.map((suffix) => this.#key(`${id}:${suffix}`));
    if (parentKey || (await this.#redis.exists(...flowKeys)) > 0) {
      throw new Error(`It belongs to a flow, which etask/bullmq lacks. ${FINISH}`);
    }
    if (job.opts.repeat && !job.repeatJobKey && this.takesRepeatables && isUnlisted(job)) {
      throw new Error(
        "It repeats without being listed, as after addBulk with repeat. Remove it, and add it " +
          "with queue.add.",
      );
    }
    if (deferredFailure) throw new Error(`It is about to fail: ${deferredFailure}. ${FINISH}`);
    return movedJob(job, id, dueAt);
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

/** BullMQ 5 repeats a job whose `repeat` did not come through `add`, but under no key. */
function isUnlisted({ id = "", attemptsStarted }: Job): boolean {
  return attemptsStarted === 0 && !/^repeat:[^:]/.test(id);
}

function obstaclesOfConcurrency(stored: string): string[] {
  try {
    requireGlobalConcurrency(stored);
    return [];
  } catch (error) {
    return [asError(error).message];
  }
}
