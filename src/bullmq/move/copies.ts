/** Copies jobs and schedulers to a queue of either side. A second copy changes nothing. */
import { isDeepStrictEqual } from "node:util";
import { systemClock } from "../../base/time/clock.ts";
import type { Queue } from "../queue.ts";
import type { MovedJob, MovedScheduler, Side } from "./side.ts";

/** Adds a job with its id and its due time. */
export async function addMoved(queue: Queue, job: MovedJob): Promise<void> {
  const { id: jobId, name, data, dueAt } = job;
  const opts = { ...job.opts, jobId, delay: Math.max(0, dueAt - systemClock.now()) };
  const added = await queue.add(name, data, opts);
  // Another job has the deduplication id. This one was accepted, so it must not be dropped.
  if (added.id !== jobId) await queue.add(name, data, { ...opts, deduplication: undefined });
}

/** What has the job's id there. Throws if that is a job which must not be replaced. */
export async function holderOfId(
  { queue, place }: Side,
  { id, name, data }: MovedJob,
): Promise<"nothing" | "copy" | "completed"> {
  const held = await queue.getJob(id);
  if (!held) return "nothing";
  const state = await held.getState();
  if (state === "completed") return state;
  if (state !== "failed" && held.name === name && isDeepStrictEqual(held.data, data)) return "copy";
  throw new Error(`Another job, which is ${state}, has its id in ${place}. Remove one of the two.`);
}

/** Copies a job. A completed job with its id is removed. */
export async function copyJob(to: Side, job: MovedJob): Promise<void> {
  const holder = await holderOfId(to, job);
  if (holder === "completed") await to.queue.remove(job.id);
  if (holder !== "copy") await addMoved(to.queue, job);
}

/** Throws if another scheduler with jobs to come has the key there. */
export async function requireFreeKey(
  { queue, place }: Side,
  key: string,
  { repeat, template }: MovedScheduler,
): Promise<void> {
  const held = await queue.getJobScheduler(key);
  if (!held?.next) return;
  const theirs = [held.name, held.pattern, held.every, held.template?.data ?? {}];
  const ours = [template.name, repeat.pattern, repeat.every, template.data ?? {}];
  if (isDeepStrictEqual(theirs, ours)) return;
  throw new Error(`Another scheduler has its key in ${place}. Remove one of the two.`);
}

/** Copies a scheduler. */
export async function copyScheduler(
  { queue }: Side,
  key: string,
  moved: MovedScheduler,
): Promise<void> {
  // An upsert would keep the times of an earlier one with the same interval.
  await queue.removeJobScheduler(key);
  await queue.upsertJobScheduler(key, moved.repeat, moved.template);
}
