/**
 * The next job of a scheduler is among the delayed jobs, but is stored only once it is due or
 * promoted. So nothing else can change it.
 */
import { systemClock } from "../base/time/clock.ts";
import type { TaskView } from "../index.ts";
import { scheduledTimeOf, scheduleOfTask } from "./names.ts";
import { unsupported } from "./refusals.ts";
import { isNextJob, jobInputOf } from "./stored-job.ts";
import { changeAll, type StoredQueue } from "./stored-queue.ts";

const PROMOTIONS_AT_ONCE = 64;

/** Promotes a job if it is the next one of its scheduler. Returns whether it was. */
export async function promoteNextJob(queue: StoredQueue, jobId: string): Promise<boolean> {
  const schedule = scheduleOfTask(queue.taskId(jobId));
  return schedule !== undefined && queue.app.schedules.promote(schedule, scheduledTimeOf(jobId));
}

/** Promotes the delayed jobs. A scheduler's job that follows a promoted one stays delayed. */
export async function promoteAll(queue: StoredQueue): Promise<void> {
  const { app, lists } = queue;
  const nextJobs = await lists.nextJobs();
  for await (const tasks of lists.batches("delayed")) {
    await changeAll(tasks, ({ id }) => app.tasks.edit(id, { in: 0 }));
  }
  const promote = ({ id, ms }: (typeof nextJobs)[number]) =>
    app.schedules.promote(String(scheduleOfTask(id)), ms);
  for (let start = 0; start < nextJobs.length; start += PROMOTIONS_AT_ONCE) {
    await Promise.all(nextJobs.slice(start, start + PROMOTIONS_AT_ONCE).map(promote));
  }
}

/** The task of a job that is to be changed or removed. Refuses the next job of a scheduler. */
export async function findToChange(
  queue: StoredQueue,
  jobId: string,
): Promise<TaskView | undefined> {
  const task = await queue.findOrNext(jobId);
  if (!task) await refusePaused(queue, jobId);
  if (!task || !isNextJob(task)) return task;
  const scheduler = JSON.stringify(jobInputOf(task.input).scheduler);
  const advice = `Call queue.removeJobScheduler(${scheduler}), upsert it, or call job.promote().`;
  throw unsupported("changing or removing the next job of a scheduler", advice);
}

/** A paused scheduler lists no next job, but will add it once it is resumed. */
async function refusePaused(queue: StoredQueue, jobId: string): Promise<void> {
  const name = scheduleOfTask(queue.taskId(jobId));
  if (name === undefined || scheduledTimeOf(jobId) <= systemClock.now()) return;
  if (!(await queue.app.schedules.get(name))?.paused) return;
  const advice = `Run: etask schedules resume ${name}`;
  throw unsupported("changing or removing the next job of a paused scheduler", advice);
}
