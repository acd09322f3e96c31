/**
 * A queue's global concurrency, as a `running` limit of etask. Until it is set, nothing is stored.
 *
 * - The limit `{queue}.concurrency` has the number, under its sole key. Without one it lets the
 *   most tasks run that a limit can, which releases those that still carry it.
 * - The queue's settings name that limit. A worker that takes a task without it adds it, and puts
 *   the task back (`worker/run/added-limits.ts`). This alone makes it hold.
 * - To spare that round, producers add their jobs with `capped`, which gives them the limit. They
 *   learn of it in the read that they make anyway (`limiter.ts`).
 *
 * The number is stored first and removed last. So if two changes overlap, a number that remains is
 * also in force.
 */
import { SOLE_KEY, STORED_ON_DEMAND } from "../base/values/marks.ts";
import type { App, LimitOptions } from "../index.ts";
import type { QueueLimiter } from "./limiter.ts";
import { invalid, unsupported } from "./refusals.ts";

/** etask's highest number of a limit. */
const COUNT_MAX = 1_000;
const KEY = "jobs";

function limitNameOf(queue: string): string {
  return `${queue}.concurrency`;
}

/** The limit for the queue's task type. */
export function concurrencyLimitOf(queue: string): LimitOptions<unknown> {
  const key = (input: unknown) => (Object(input).capped ? KEY : undefined);
  return {
    across: limitNameOf(queue),
    key: Object.assign(key, { [SOLE_KEY]: KEY, [STORED_ON_DEMAND]: true }),
    running: COUNT_MAX,
  };
}

/** Checks a global concurrency. As in BullMQ, it may be a text of digits, as from a variable. */
export function requireGlobalConcurrency(given: unknown): number {
  const count = typeof given === "string" && /^\d+$/.test(given) ? Number(given) : given;
  if (count === 0)
    throw unsupported("a global concurrency of 0", "Set 1 or more, and call queue.pause().");
  if (typeof count === "number" && count > COUNT_MAX) {
    const advice = "Lower it, or call queue.removeGlobalConcurrency().";
    throw unsupported(`a global concurrency of ${count}, which is above ${COUNT_MAX}`, advice);
  }
  if (typeof count === "number" && Number.isInteger(count) && count > 0) return count;
  throw invalid("The global concurrency", `a whole number from 1 to ${COUNT_MAX}`, given);
}

/** The global concurrency of one queue. */
export class GlobalConcurrency {
  readonly #app: App;
  readonly #queue: string;
  readonly #name: string;
  readonly #limiter: QueueLimiter;

  constructor(app: App, queue: string, limiter: QueueLimiter) {
    this.#app = app;
    this.#queue = queue;
    this.#name = limitNameOf(queue);
    this.#limiter = limiter;
  }

  /** The number after this process's earlier changes; `null` if there is none. */
  async get(): Promise<number | null> {
    await this.#limiter.changed();
    return this.#read();
  }

  /** Returns whether the queue had none before. */
  set(count: number): Promise<boolean> {
    const { limits, queues } = this.#app;
    const limit = { name: this.#name, kind: "running", count: COUNT_MAX } as const;
    return this.#limiter.inTurn(async () => {
      const before = await this.#read();
      await limits.declare({ ...limit, keyed: true, soleKey: KEY });
      await limits.set(this.#name, { key: KEY, running: count });
      await queues.setLimit(this.#queue, { ...limit, key: KEY });
      await this.#limiter.noteCapped(true);
      return before === null;
    });
  }

  /** Returns whether the queue had one. */
  remove(): Promise<boolean> {
    const { limits, queues } = this.#app;
    return this.#limiter.inTurn(async () => {
      await this.#limiter.noteCapped(false);
      await queues.setLimit(this.#queue, undefined);
      if ((await this.#read()) === null) return false;
      await limits.set(this.#name, { key: KEY, running: null });
      return true;
    });
  }

  async #read(): Promise<number | null> {
    return (await this.#app.limits.settings(this.#name))?.keys?.[KEY]?.count ?? null;
  }
}
