/**
 * Warnings about pauses, printed after a command has succeeded but may not do what the user
 * expects. There are two cases: the user has paused a queue whose name is probably a mistake, or
 * has enqueued tasks whose queue or type is paused.
 */
import type { App } from "../app/app.ts";
import { byWhom } from "../base/text/by-whom.ts";
import { readQueueSettings } from "../broker/queues/queue-settings.ts";
import { isQueue } from "../task/keys/names.ts";
import { HOUR_MS } from "../task/keys/stat-keys.ts";
import { resumeCommand } from "../task/processes/loss-record.ts";
import { readWorkers } from "../task/read/live-workers.ts";
import { readOutlines } from "../task/read/outline.ts";
import { readMinutes } from "../task/read/read-statistics.ts";
import { viewOf } from "../task/read/view.ts";
import type { CommandRun } from "./operation-commands.ts";

type Run = Pick<CommandRun, "cli" | "app">;

/** Only this many of the new tasks are read to find their queues. */
const TASKS_MAX = 20;

/** Warns if `queue` is probably a mistake: a task's name, or an unused queue. Never throws. */
export async function noteUselessPause({ cli, app }: Run, queue: string): Promise<void> {
  const text = await uselessPauseText(app, queue, cli.clock.now()).catch(() => undefined);
  if (text === undefined) return;
  cli.output.note(text, { queue });
  cli.output.note(`To undo this pause, run: etask queues resume ${queue}`, { queue });
}

/** Warns if the queue or the type of new tasks is paused. Never throws. */
export async function notePauses(run: Run, ids: readonly string[]): Promise<void> {
  const { store } = run.app.services;
  try {
    const tasks = await readOutlines(store, ids.slice(0, TASKS_MAX));
    const queues = tasks.flatMap((task) => (task ? viewOf(task).queue : []));
    for (const queue of new Set(queues)) {
      const { paused } = (await readQueueSettings(store, queue)).record;
      if (!paused) continue;
      run.cli.output.note(
        `Queue ${queue} is paused${byWhom(paused)}. Its tasks do not start until you run: ` +
          resumeCommand(queue, paused.by),
        { queue },
      );
    }
    for (const { name, paused } of await run.app.types.list()) {
      if (!paused || !tasks.some((task) => task?.spec.name === name)) continue;
      run.cli.output.note(
        `Task type ${name} is paused${byWhom(paused)}. Its tasks do not start until you run: ` +
          `etask types resume ${name}`,
        { task: name },
      );
    }
  } catch {
    // Ignored: the tasks are stored, and failing now would make a script enqueue them again.
  }
}

async function uselessPauseText(app: App, name: string, now: number): Promise<string | undefined> {
  const { waiting, running, scheduled, failed, workers } = await app.queues.get(name);
  const hasTasks = waiting + running + scheduled + failed > 0;
  const queues = await queuesOfType(app, name, now);
  // A task type and its queue may have the same name.
  const mayBeItsQueue = queues?.length ? queues.includes(name) : hasTasks;
  if (queues && !mayBeItsQueue) {
    const advice = `To stop them, run: etask types pause ${name}`;
    return `${name} is a task type, and this pause does not stop its tasks in other queues. ${advice}`;
  }
  if (hasTasks || workers > 0) return undefined;
  return `Queue ${name} has no tasks and no worker. To check its name, run: etask queues list`;
}

/**
 * The queues in which the task type `name` ran in the last hour, or else the queues of the workers
 * that know it. Returns `undefined` if no task type has this name.
 */
async function queuesOfType(app: App, name: string, now: number): Promise<string[] | undefined> {
  const { store } = app.services;
  const { kinds } = await readMinutes(store, now - HOUR_MS, now);
  const used = kinds.filter((kind) => kind.name === name).map(({ queue }) => queue);
  if (used.length > 0) return [...new Set(used)].sort();
  const workers = (await readWorkers(store)).filter((worker) => worker.kinds.includes(name));
  if (workers.length === 0 && ![...app.registry.names].includes(name)) return undefined;
  return [...new Set(workers.flatMap(({ queues }) => queues.filter(isQueue)))].sort();
}
