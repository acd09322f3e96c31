/**
 * Finds the task that an id means within a queue. An application on `etask/bullmq` logs the job
 * `42` of the queue `mail`, whose task is `bull-mail.42` in the queue `bull-mail`.
 */
import type { Command } from "commander";
import type { App } from "../app/app.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import {
  DEFAULT_PREFIX,
  scheduleOfTask,
  storedQueueName,
  taskIdOf,
} from "../base/values/job-names.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import { isId, isQueue } from "../task/keys/names.ts";

/** Adds the flag whose value {@link taskIdIn} takes. */
export function addQueueOfId(command: Command): void {
  command.option(
    "--queue <job-queue>",
    "ID is a job of this queue of etask/bullmq; NAME or PREFIX:NAME",
  );
}

/**
 * The id of the task. `given` may also be that id already. Without a queue, nothing is read.
 *
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`) if there is neither such a task nor such a queue.
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if several tasks fit.
 */
export async function taskIdIn(
  app: App,
  queue: string | undefined,
  given: string,
): Promise<string> {
  if (queue === undefined) return given;
  const queues = queuesNamed(queue);
  // A job that `schedules trigger` has added has its task's id without the queue.
  const ofQueue = (each: string) => [taskIdOf(each, given), `${each}.${given}`];
  const ids = [...new Set([given, ...queues.flatMap(ofQueue)])].filter(isId);
  const tasks = await Promise.all(ids.map((id) => app.tasks.get(id)));
  const found = tasks.flatMap((task) => (task && queues.includes(task.queue) ? task.id : []));
  if (found.length > 1) {
    throw new InvalidOptionsError(
      `${given} in the queue ${queue} may be ${found.join(" or ")}. Pass one of these ids instead.`,
    );
  }
  if (found[0] !== undefined) return found[0];
  // The job may have been removed, which `why` can still explain.
  for (const each of queues) {
    if (!(await isQueueOfJobs(app, each))) continue;
    const id = given.startsWith(`${each}.`) && isId(given) ? given : taskIdOf(each, given);
    await refuseNextJob(app, id);
    return id;
  }
  throw new TaskNotFoundError(
    given,
    `No queue ${queue} has it. If that is a queue of etask/bullmq with a prefix of its own, ` +
      `write PREFIX:${queue}. To see the queues, run: etask queues list`,
  );
}

/** The advice for a name that only BullMQ's API has for a queue; `undefined` for any other. */
export async function adviceForQueue(app: App, name: string): Promise<string | undefined> {
  const stored = storedQueueName(DEFAULT_PREFIX, name);
  if (!(await isQueueOfJobs(app, stored))) return undefined;
  if ((await app.queues.list()).some(({ queue }) => queue === name)) return undefined;
  return `The jobs of ${name} are in the queue ${stored}. Repeat the command with that name.`;
}

/** Explains that the next job of a scheduler, which the application can list, is no task yet. */
async function refuseNextJob(app: App, id: string): Promise<void> {
  const name = scheduleOfTask(id);
  if (name === undefined) return;
  const time = (await app.schedules.get(name))?.nextRun?.toISOString();
  if (time === undefined || id !== `${name}@${time}`) return;
  const why = `It is the next job of a scheduler, which is stored when it is due, at ${time}.`;
  throw new TaskNotFoundError(id, `${why} Run: etask schedules get ${name}`);
}

/** The queues of etask that a name may mean: its name in BullMQ, its qualified name, or etask's. */
function queuesNamed(name: string): string[] {
  const colon = name.lastIndexOf(":");
  return [
    storedQueueName(DEFAULT_PREFIX, name),
    ...(colon > 0 ? [storedQueueName(name.slice(0, colon), name.slice(colon + 1))] : []),
    ...(isQueue(name) ? [name] : []),
  ].filter((each, index, all) => all.indexOf(each) === index);
}

/** Every queue of `etask/bullmq` has stored the limit that stands for its limiter. */
async function isQueueOfJobs(app: App, queue: string): Promise<boolean> {
  return (await app.limits.settings(queue))?.soleKey !== undefined;
}
