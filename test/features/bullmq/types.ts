/** Code in the style of BullMQ's users, which only has to compile. */
import { once } from "node:events";
import bullmq, {
  type ConnectionOptions,
  type Job,
  type JobsOptions,
  type Metrics,
  Queue,
  QueueEvents,
  type RedisOptions,
  Worker,
} from "../../../src/bullmq/index.ts";

type Mail = { to: string };

export async function typed(connection: { host: string }, opts: JobsOptions): Promise<number> {
  const queue = new Queue<Mail, number, "send">("mail", { connection, defaultJobOptions: opts });
  const worker = new Worker("mail", async (job: Job<Mail>) => job.data.to.length, { connection });
  worker.on("completed", (job, length) => job.data.to.slice(length));
  worker.on("failed", (job, error) => [job?.data.to, error.message]);
  const events = new QueueEvents("mail").on("failed", ({ failedReason }) => failedReason.trim());
  await once(worker, "ready");
  // @ts-expect-error: the data has the wrong type
  await queue.add("send", { to: 1 });
  await new Queue<Job<Mail>>("mail").add("send", { to: "ada" });
  return (await queue.add("send", { to: "ada" })).waitUntilFinished(events);
}

export async function generic<Data>(data: Data): Promise<[Queue, Worker]> {
  const worker = new Worker<Data>("any", async () => {});
  worker.on("active", (job): Data => job.data);
  const queue = new Queue("any");
  await queue.add("any", data);
  return [queue, worker];
}

/** The names that applications on BullMQ 5 import. */
export function ofVersion5(connection: ConnectionOptions & RedisOptions, metrics: Metrics) {
  const queue = new bullmq.Queue<Mail, number, "send", Mail, number, "send">("mail", {
    connection,
  });
  new Queue("a", { connection: { retryStrategy: (times) => times * 50 } });
  return [queue, connection.host, metrics.count];
}
