/**
 * Maps BullMQ's names, which may be any text, to etask's. A simple name stays as it is. Any other
 * becomes its readable part, `--` and a hash; the job's input has the original. The command line
 * needs this too, so it is not in `bullmq/`.
 *
 *     queue, task type and limit   bull-mail
 *     job                          bull-mail.welcome-7
 *     scheduler                    bull-mail.nightly
 *     job of a scheduler           bull-mail.nightly@2030-01-31T03:00:00.000Z
 */
import { createHash } from "node:crypto";

/** The prefix of a queue whose options name none. */
export const DEFAULT_PREFIX = "bull";

const KEY_LENGTH_MAX = 48;
const SCHEDULER_LENGTH_MAX = 50;
const ID_LENGTH_MAX = 140;
const HASH_LENGTH = 20;

function isSimple(text: string, pattern: RegExp, lengthMax: number): boolean {
  return text.length <= lengthMax && pattern.test(text) && !text.includes("--");
}

function hashed(parts: readonly string[], lengthMax: number): string {
  const hash = createHash("sha256").update(JSON.stringify(parts)).digest("hex");
  const words = parts.join("-").match(/[A-Za-z0-9]+/g) ?? ["x"];
  return `${words.join("-").slice(0, lengthMax - HASH_LENGTH - 2)}--${hash.slice(0, HASH_LENGTH)}`;
}

/** The name of a queue in etask, which is also that of its task type. It has no dot. */
export function storedQueueName(prefix: string, name: string): string {
  const key = `${prefix}-${name}`;
  const isKept = /^[A-Za-z0-9]+$/.test(prefix) && isSimple(key, /^[\w-]+$/, KEY_LENGTH_MAX);
  return isKept ? key : hashed([prefix, name], KEY_LENGTH_MAX);
}

/** A job id or a deduplication id, as a part of a task's id or key. */
export function idPart(id: string): string {
  return isSimple(id, /^[\w.:-]+$/, ID_LENGTH_MAX) ? id : hashed([id], ID_LENGTH_MAX);
}

/** The name of a scheduler's schedule. */
export function scheduleName(key: string, scheduler: string): string {
  const isKept = isSimple(scheduler, /^[\w.-]+$/, SCHEDULER_LENGTH_MAX);
  return `${key}.${isKept ? scheduler : hashed([scheduler], SCHEDULER_LENGTH_MAX)}`;
}

/** The id of a job's task. */
export function taskIdOf(key: string, jobId: string): string {
  const [, scheduler, time] = /^repeat:(.*):([1-9]\d{0,13})$/s.exec(jobId) ?? [];
  if (scheduler === undefined) return `${key}.${idPart(jobId)}`;
  return `${scheduleName(key, scheduler)}@${new Date(Number(time)).toISOString()}`;
}

/** The name of the schedule that adds this task, if one does. */
export function scheduleOfTask(taskId: string): string | undefined {
  return taskId.includes("@") ? taskId.slice(0, taskId.indexOf("@")) : undefined;
}
