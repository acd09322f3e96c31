/** Retries jobs. BullMQ's methods cannot force a retry, so a refusal names the command that can. */
import { type App, type EditOptions, RetryRefusedError, type TaskView } from "../index.ts";
import { changeAll } from "./stored-queue.ts";

const IDS_SHOWN = 20;

/** @throws RetryRefusedError (`RETRY_REFUSED`) if the job's work may be done already. */
export async function retryJob(app: App, task: TaskView, edit?: EditOptions): Promise<void> {
  try {
    await app.tasks.retry(task.id, { ...edit, ifRevision: task.revision });
  } catch (error) {
    throw error instanceof RetryRefusedError ? withCommand(error) : error;
  }
}

/** Retries all jobs that are not refused, and then throws for those that are. */
export async function retryJobs(app: App, tasks: readonly TaskView[]): Promise<void> {
  const refusals: RetryRefusedError[] = [];
  await changeAll(tasks, (task) =>
    retryJob(app, task).catch((error) => {
      if (!(error instanceof RetryRefusedError)) throw error;
      refusals.push(error);
    }),
  );
  const [first, ...others] = refusals;
  if (!first) return;
  const ids = others.slice(0, IDS_SHOWN).map(({ id }) => id);
  const also = ids.length > 0 ? `\nAlso check: ${ids.join(", ")}` : "";
  const skipped = `retryJobs has skipped ${refusals.length} of ${tasks.length} jobs.`;
  first.message = `${skipped} ${first.message}${also}`;
  throw first;
}

function withCommand(error: RetryRefusedError): RetryRefusedError {
  const command = `run: etask tasks retry ${error.id} --yes`;
  return new RetryRefusedError("retried", error, error, command);
}
