/** Retries jobs. BullMQ's methods cannot force a retry, so a refusal names the command that can. */
import { type App, type EditOptions, RetryRefusedError, type TaskView } from "../index.ts";
import { changeAll, type StoredQueue } from "./stored-queue.ts";
import type { FinishedStatus } from "./types.ts";

const IDS_SHOWN = 20;

/** @throws RetryRefusedError (`RETRY_REFUSED`) if the job's work may be done already. */
export async function retryJob(app: App, task: TaskView, edit?: EditOptions): Promise<void> {
  try {
    await app.tasks.retry(task.id, { ...edit, ifRevision: task.revision });
  } catch (error) {
    throw error instanceof RetryRefusedError ? withCommand(error) : error;
  }
}

/** Retries the jobs that have ended so until `timestamp`, and then throws for refused ones. */
export async function retryJobs(
  { app, lists, trimmer }: StoredQueue,
  status: FinishedStatus,
  timestamp: number,
): Promise<void> {
  const refusals: RetryRefusedError[] = [];
  let [tried, refused] = [0, 0];
  const note = (error: unknown) => {
    if (!(error instanceof RetryRefusedError)) throw error;
    refused += 1;
    if (refusals.length <= IDS_SHOWN) refusals.push(error);
  };
  await trimmer.flush();
  lists.forget();
  for await (const tasks of lists.batches(status, { endedBy: Math.floor(timestamp) })) {
    const due = tasks.filter(({ finishedAt }) => Number(finishedAt) <= timestamp);
    tried += due.length;
    await changeAll(due, (task) => retryJob(app, task).catch(note));
    if (due.length === 0 && tasks.length > 0) break;
  }
  lists.forget();
  const [first, ...others] = refusals;
  if (!first) return;
  const also = others.length > 0 ? `\nAlso check: ${others.map(({ id }) => id).join(", ")}` : "";
  const skipped = `retryJobs has skipped ${refused} of ${tried} jobs.`;
  first.message = `${skipped} ${first.message}${also}`;
  throw first;
}

function withCommand(error: RetryRefusedError): RetryRefusedError {
  const command = `run: etask tasks retry ${error.id} --yes`;
  return new RetryRefusedError("retried", error, error, command);
}
