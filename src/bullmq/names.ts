/** The names of jobs and schedulers, from BullMQ's to etask's and back. */
export {
  DEFAULT_PREFIX,
  idPart,
  scheduleName,
  scheduleOfTask,
  storedQueueName,
  taskIdOf,
} from "../base/values/job-names.ts";

/** The id of the job that a scheduler adds for a time. */
export function scheduledJobId(scheduler: string, time: number): string {
  return `repeat:${scheduler}:${time}`;
}

/** The time in the id of a scheduler's job. */
export function scheduledTimeOf(jobId: string): number {
  return Number(jobId.slice(jobId.lastIndexOf(":") + 1));
}

/** The id of a task's job. `origin` has the names from its input. */
export function jobIdOf(
  key: string,
  taskId: string,
  origin: { readonly jobId?: string | undefined; readonly scheduler?: string | undefined } = {},
): string {
  if (origin.jobId) return origin.jobId;
  const own = taskId.startsWith(`${key}.`) ? taskId.slice(key.length + 1) : taskId;
  if (!own.includes("@")) return own;
  const [schedule = "", tick = ""] = own.split("@");
  const time = Date.parse(tick);
  return Number.isNaN(time) ? own : scheduledJobId(origin.scheduler ?? schedule, time);
}
