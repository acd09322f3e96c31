/** Copies jobs and schedulers to a queue of either side. A second copy changes nothing. */
import { isDeepStrictEqual } from "node:util";
import { systemClock } from "../../base/time/clock.ts";
import { scheduledJobId } from "../names.ts";
import { Queue } from "../queue.ts";
import { addRepeatable, repeatKeysOf } from "../repeatables.ts";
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
  await to.restore(job);
}

/** Throws if the scheduler cannot be there, or if another with jobs to come has its key. */
export async function requireFreeKey(
  { queue, place, takesRepeatables }: Side,
  key: string,
  { isRepeatable, repeat, template }: MovedScheduler,
): Promise<void> {
  if (isRepeatable && !takesRepeatables) {
    throw new Error(
      `It is the repeatable job ${template.name}, which BullMQ 6 lacks. Move it with BullMQ 5, ` +
        `or call queue.removeRepeatableByKey(${JSON.stringify(key)}).`,
    );
  }
  const held = await queue.getJobScheduler(key);
  if (!held?.next) return;
  // Redis has the data of a repeatable job only in its next job.
  const next = isRepeatable ? await queue.getJob(scheduledJobId(key, held.next)) : undefined;
  const data = held.template?.data ?? next?.data ?? (isRepeatable ? template.data : {});
  const theirs = [held.name, held.pattern, held.every, data ?? {}];
  const every = Number(repeat.every) || undefined;
  const ours = [template.name, repeat.pattern || undefined, every, template.data ?? {}];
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
  await addMovedScheduler(queue, key, moved);
}

/** Adds a scheduler or a repeatable job with its key. */
export async function addMovedScheduler(
  queue: Queue,
  key: string,
  { isRepeatable, repeat, template }: MovedScheduler,
): Promise<void> {
  const { name = "", data, opts } = template;
  if (!isRepeatable) await queue.upsertJobScheduler(key, repeat, template);
  else if (queue instanceof Queue) await addRepeatable(queue, name, data, { ...opts, repeat }, key);
  else {
    const isDerived = repeatKeysOf(name, repeat).current === key;
    await (queue as Queue).add(name, data, {
      ...opts,
      repeat: isDerived ? repeat : { ...repeat, key },
    });
  }
}
