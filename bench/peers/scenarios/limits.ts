import { setTimeout as sleep } from "node:timers/promises";
import type { Limit } from "../contender.ts";
import { type Figures, spreadOf } from "../figures.ts";
import type { Sizes } from "../sizes.ts";
import { endedBy, SLACK_MS, type Stage } from "../stage.ts";
import { type Filling, makeBacklog, makeWholeBacklog } from "./backlog.ts";
import { BYTES, type Scenario, type Variant } from "./scenario.ts";

/** More at once than a worker runs. */
export const WIDE: Limit = { kind: "running", count: 1_000 };

const EACH: Limit = { kind: "running", count: 3, byCustomer: true };

/** Tasks of a backlog whose limit keeps nobody waiting, and about how long it takes. */
const BACKLOG = 30_000;
const BACKLOG_MS = 20_000;

const SLOTS: Limit = { kind: "running", count: 10 };
const LASTS_MS = 100;

const STARTS: Limit = { kind: "starts", count: 1_000 };
const SECOND_MS = 1_000;

const FAIR: Limit = { kind: "ready", count: 1, byCustomer: true };
/** Tasks of the small customer, and how often they come. */
const SMALL = { tasks: 10, times: 20 };

/** How long a limit has bitten before that counts, and for how long the backlog lasts beyond. */
const BITING_MS = 1_000;
const SPARE_MS = 3_000;

/** What a limit costs where it keeps nobody waiting. */
export const idleLimits: Scenario = {
  name: "idle-limits",
  about:
    "One worker process processes a backlog of 30,000 tasks with an empty handler, 100 at once, as " +
    "in all that follows. The first third includes the worker's start; rate and costs are those of " +
    "the rest. What is possible is the rate without a limit, in the same round.",
  variants: () => [
    {
      key: "limit-none",
      title: "Process, without a limit",
      forMs: BACKLOG_MS,
      run: async (stage) => {
        const figures = await drainWith(stage, {});
        stage.rates.unlimited = figures.rate ?? Number.NaN;
        return figures;
      },
    },
    {
      key: "limit-wide",
      title: "Process, with a limit of 1,000 at once",
      forMs: BACKLOG_MS,
      run: async (stage) => besideNone(stage, await drainWith(stage, { limit: WIDE })),
    },
    forEachCustomer("limit-keys", 3),
    forEachCustomer("limit-keys-12", 12),
  ],
};

/** Whether a limit that keeps tasks waiting is made full use of. */
export const bitingLimits: Scenario = {
  name: "biting-limits",
  about:
    "A backlog behind a limit, after its first second. A task of 100 ms is 100 ms of work, however " +
    "late its timer; possible are 10 of them at any time.",
  variants: (sizes) => [
    {
      key: "limit-places",
      title: "Process, 10 at once, tasks of 100 ms",
      forMs: bitingMs(sizes),
      run: async (stage) => {
        const { share, costs } = await bite(stage, SLOTS, LASTS_MS);
        return { share, ...costs };
      },
    },
    {
      key: "limit-starts",
      title: "Process, 1,000 starts a second",
      forMs: bitingMs(sizes),
      run: async (stage) => {
        const { share, costs, startedAt } = await bite(stage, STARTS, undefined);
        const mostStarts = mostWithin(startedAt, SECOND_MS);
        if (mostStarts > STARTS.count && !stage.contender.fixedWindows) {
          throw new Error(`${mostStarts} tasks started within a second`);
        }
        return { share, mostStarts, ...costs };
      },
    },
  ],
};

/** Whether a customer with few tasks waits for one with many. */
export const longSubqueue: Scenario = {
  name: "long-line",
  about:
    "While a worker processes all tasks of one customer, another one enqueues ten, with a limit " +
    "that makes customers take turns: from the first call until the caller has all ten results, " +
    "the median of 20 times. Client RSS is that of the worker.",
  variants: ({ limits: { line }, fillMsMax }) => [
    {
      key: "limit-line",
      title: `Ten tasks beside a line of ${line.toLocaleString("en-US")}`,
      forMs: fillMsMax + 5_000,
      side: true,
      run: async (stage) => {
        const filling = { count: line, fillMs: fillMsMax, limit: FAIR, customers: ["large"] };
        const { queue, fill } = await makeWholeBacklog(stage, "line", filling);
        const { took, ended, costs } = await passSubqueue(stage, queue);
        if (ended >= line) throw new Error("The line was gone before the others had ended.");
        return { took, fill, ...costs };
      },
    },
  ],
};

/** A backlog under a limit for each customer, who has so many `tasks` in it. */
function forEachCustomer(key: string, tasks: number): Variant {
  const customers = Array.from({ length: BACKLOG / tasks }, (_, at) => `customer-${at}`);
  const count = customers.length.toLocaleString("en-US");
  return {
    key,
    title: `Process, with 3 at once for each of ${count} customers with ${tasks} tasks`,
    forMs: BACKLOG_MS,
    run: async (stage) => besideNone(stage, await drainWith(stage, { limit: EACH, customers })),
  };
}

/** Processes a whole backlog, so that each line is read to its end. */
async function drainWith(
  stage: Stage,
  given: Pick<Filling, "limit" | "customers">,
): Promise<Figures> {
  const filling = { count: BACKLOG, fillMs: stage.sizes.fillMsMax, ...given };
  const { queue } = await makeWholeBacklog(stage, "limits", filling);
  const workers = await stage.workers();
  await stage.settle();
  const { limit } = given;
  const work = { queue, concurrency: stage.contender.concurrency, ...(limit && { limit }) };
  const began = performance.now();
  await Promise.all(workers.map((worker) => worker.ask("work", work, SLACK_MS)));
  await stage.finished(workers, BACKLOG / 3, SLACK_MS);
  const firstThird = performance.now() - began;
  let rate = Number.NaN;
  const costs = await stage.measure(workers, async () => {
    const before = endedBy(workers);
    await stage.finished(workers, BACKLOG, SLACK_MS);
    const { finished, at } = endedBy(workers);
    if (finished < BACKLOG) throw new Error(`${BACKLOG - finished} have not ended.`);
    rate = ((finished - before.finished) * 1_000) / (at - before.at);
    return finished - before.finished;
  });
  await stage.stop(workers);
  return { rate, firstThird, ...costs };
}

/** Adds how many times the rate without a limit it is, where that was measured. */
function besideNone({ rates: { unlimited } }: Stage, figures: Figures): Figures {
  const { rate } = figures;
  if (rate === undefined || unlimited === undefined) return figures;
  return { ...figures, share: rate / unlimited };
}

function bitingMs({ limits: { forMs } }: Sizes): number {
  return BITING_MS + forMs + SPARE_MS;
}

/** Lets a limit bite. Each start has a place for as long as the task lasts, or for a second. */
async function bite(
  stage: Stage,
  limit: Limit,
  lastsMs: number | undefined,
): Promise<{
  readonly share: number;
  readonly startedAt: readonly number[];
  readonly costs: Figures;
}> {
  const { forMs } = stage.sizes.limits;
  const heldMs = lastsMs ?? SECOND_MS;
  const count = (limit.count * bitingMs(stage.sizes)) / heldMs;
  const filling = { count, fillMs: SLACK_MS, limit, ...(lastsMs && { lastsMs }) };
  const { queue } = await makeBacklog(stage, "limits", filling);
  const workers = await stage.workers();
  const { concurrency } = stage.contender;
  const work = { queue, concurrency, limit, timed: true } as const;
  await Promise.all(workers.map((worker) => worker.ask("work", work, SLACK_MS)));
  await stage.finished(workers, 1, SLACK_MS);
  await sleep(BITING_MS);
  let [from, to] = [0, 0];
  const costs = await stage.measure(workers, async () => {
    const before = endedBy(workers).finished;
    from = Date.now();
    await sleep(forMs);
    to = Date.now();
    return endedBy(workers).finished - before;
  });
  const startedAt = (await stage.stop(workers)).flatMap((reply) => reply.startedAt ?? []);
  if (startedAt.length >= count) throw new Error("The backlog did not last.");
  const held = startedAt.map((at) => Math.min(to, at + heldMs) - Math.max(from, at));
  const used = held.reduce((sum, ms) => sum + Math.max(0, ms), 0);
  return { share: used / (limit.count * (to - from)), startedAt, costs };
}

/** The most of these times that are within any stretch of `ms`. */
function mostWithin(times: readonly number[], ms: number): number {
  const sorted = times.toSorted((a, b) => a - b);
  let most = 0;
  let first = 0;
  for (const [index, time] of sorted.entries()) {
    while ((sorted[first] ?? time) <= time - ms) first += 1;
    most = Math.max(most, index + 1 - first);
  }
  return most;
}

/** Lets the small customer enqueue while a worker works on the tasks of the large one. */
async function passSubqueue(
  stage: Stage,
  queue: string,
): Promise<{ readonly took: number; readonly ended: number; readonly costs: Figures }> {
  const [producer, workers] = await Promise.all([stage.producer(), stage.workers()]);
  const work = { queue, concurrency: stage.contender.concurrency, limit: FAIR };
  await Promise.all(workers.map((worker) => worker.ask("work", work, SLACK_MS)));
  await stage.finished(workers, 1, SLACK_MS);
  const few = { queue, limit: FAIR, customers: ["small"], callers: SMALL.tasks, forMs: 0 };
  const times: number[] = [];
  const costs = await stage.measure(workers, async () => {
    const before = endedBy(workers).finished;
    while (times.length < SMALL.times) {
      const { ms } = await producer.ask("await", { ...few, bytes: BYTES }, SLACK_MS);
      times.push(ms);
    }
    return endedBy(workers).finished - before;
  });
  const { finished: ended } = endedBy(workers);
  await stage.stop(workers);
  return { took: spreadOf(times)?.median ?? Number.NaN, ended, costs };
}
