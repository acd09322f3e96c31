/**
 * A program for BullMQ that runs on etask, and has gained a step: its retry charges nobody twice.
 *
 *   ETASK_STORE=embedded:.etask node examples/bullmq.ts
 */
import { type Job, Queue, QueueEvents, Worker } from "etask/bullmq";

let charges = 0;

async function ship(job: Job<{ order: number }>): Promise<string> {
  await job.ctx.step("charge", () => {
    charges += 1;
  });
  if (job.attemptsMade === 0) throw new Error("The warehouse is down.");
  return `order ${job.data.order} is shipped`;
}

const queue = new Queue("orders");
const events = new QueueEvents("orders");
const worker = new Worker("orders", ship, { concurrency: 5 });
worker.on("failed", (job, error) => console.log(`${job?.name} failed: ${error.message}`));

const backoff = { type: "exponential", delay: 100 };
const job = await queue.add("ship", { order: 7 }, { attempts: 3, backoff });
console.log(`${await job.waitUntilFinished(events)}; charges: ${charges}`);
await Promise.all([worker.close(), events.close(), queue.close()]);
