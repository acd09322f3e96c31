import type { Limit } from "../contender.ts";
import type { Sizes } from "../sizes.ts";
import { DRAIN_WARM, SLACK_MS, type Stage } from "../stage.ts";
import { BYTES, type Scenario, Unfit } from "./scenario.ts";

/** A backlog that was made, and how fast. */
export interface Backlog {
  readonly queue: string;
  readonly count: number;
  readonly fill: number;
}

/** How many tasks, and how long making them may take. */
export interface Filling {
  readonly count: number;
  readonly fillMs: number;
  /** They are not due before. */
  readonly dueAt?: number;
  readonly lastsMs?: number;
  readonly limit?: Limit;
  /** For whom they are, by turns. */
  readonly customers?: readonly string[];
}

/**
 * Enqueues `count` tasks in bulk, or as many as the time allows. The workers that are to come start
 * meanwhile.
 */
export async function makeBacklog(
  stage: Stage,
  name: string,
  { fillMs: forMs, ...filling }: Filling,
  workers?: number,
): Promise<Backlog> {
  const [producer] = await Promise.all([stage.producer(), stage.workers(workers)]);
  const queue = await stage.queue(name);
  const load = { queue, bytes: BYTES, forMs, ...filling };
  const sent = await producer.ask("bulk", load, forMs + SLACK_MS);
  return { queue, count: sent.count, fill: (sent.count * 1_000) / sent.ms };
}

/**
 * The same where less than `count` would mean nothing.
 *
 * @throws Unfit when it takes too long, without trying if that is known.
 */
export async function makeWholeBacklog(
  stage: Stage,
  name: string,
  filling: Filling,
): Promise<Backlog> {
  const { count, fillMs } = filling;
  const tooSlow = (most: number) =>
    new Unfit(`within ${fillMs / 1_000} s it takes ${Math.round(most / 1_000)} thousand tasks`);
  const expected = ((stage.rates.bulk ?? Number.POSITIVE_INFINITY) * fillMs) / 1_000;
  // What was measured in a second or two says it only roughly.
  if (expected * 1.2 < count) throw tooSlow(expected);
  const made = await makeBacklog(stage, name, filling);
  if (made.count < count) throw tooSlow(made.count);
  return made;
}

/** How long it takes at most to make a usual backlog and to work it off. */
export function drainMs({ drain }: Sizes): number {
  return drain.fillMs + DRAIN_WARM.forMs + drain.forMs;
}

/** Nobody who takes part in `backlog` needs longer to enqueue a task. */
const TASK_MS_MAX = 2;

/** Whether the rate holds when there is more to do. */
export const backlog: Scenario = {
  name: "backlog",
  about: "One worker process on backlogs of different sizes, for the same time each.",
  variants: ({ backlogs, fillMsMax, drain }) =>
    backlogs.map((count) => {
      const fillMs = Math.min(fillMsMax, count * TASK_MS_MAX);
      return {
        key: `backlog-${count}`,
        title: `Process, backlog of ${count.toLocaleString("en-US")}`,
        forMs: fillMs + DRAIN_WARM.forMs + drain.forMs,
        side: true,
        run: async (stage) => {
          const { queue, fill } = await makeWholeBacklog(stage, "backlog", { count, fillMs });
          const work = { queue, count, forMs: drain.forMs };
          const { replies: _, ...figures } = await stage.drain(work);
          return { ...figures, fill };
        },
      };
    }),
};
