/** Removes the old jobs of a type. */
import { systemClock } from "../base/time/clock.ts";
import type { TaskView } from "../index.ts";
import { numberOf } from "./ranges.ts";
import { requireAmount } from "./refusals.ts";
import { jobInputOf } from "./stored-job.ts";
import type { StoredQueue } from "./stored-queue.ts";
import type { JobType } from "./types.ts";

/** Removes jobs that are `grace` milliseconds old, at most `limit` unless that is 0. */
export async function cleanJobs(
  queue: StoredQueue,
  type: JobType,
  grace: unknown,
  limit: unknown,
): Promise<string[]> {
  const newest = systemClock.now() - amountOf("grace", grace);
  const countMax = Math.ceil(amountOf("limit", limit)) || Infinity;
  const isOld = ({ finishedAt, startedAt, input, createdAt }: TaskView) =>
    Number(finishedAt ?? startedAt ?? jobInputOf(input).timestamp ?? createdAt) <= newest;
  const isByAge = type === "completed" || type === "failed";
  const ids: string[] = [];
  if (isByAge) await queue.trimmer.flush();
  queue.lists.forget();
  const slice = isByAge ? { to: countMax, endedBy: Math.floor(newest) } : {};
  for await (const tasks of queue.lists.batches(type, slice)) {
    const old = tasks.filter(isOld).slice(0, countMax - ids.length);
    for (const { id, input } of await queue.removeAll(old)) {
      ids.push(queue.jobId(id, jobInputOf(input)));
    }
    const isRestYoung = isByAge && old.length === 0 && tasks.length > 0;
    if (isRestYoung || ids.length === countMax) break;
  }
  queue.lists.forget();
  return ids;
}

function amountOf(field: string, given: unknown): number {
  const amount = numberOf(given);
  requireAmount(field, amount);
  return Number(amount);
}
