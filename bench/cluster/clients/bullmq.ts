import type { BullMq, Redis } from "../../peers/contenders/bullmq.ts";
import { importPeer } from "../../peers/packages/import-peer.ts";
import { type Handler, type Member, type Producer, type Setup, WAIT_MS_MAX } from "../protocol.ts";

const { Queue, QueueEvents, Worker } = (await importPeer("bullmq")) as BullMq;
const ioredis = (await importPeer("ioredis")) as { readonly Redis: Redis };

/** Starts a `Worker` for each queue. They share a connection, and each opens one to block on. */
export async function startWorker(setup: Setup, run: Handler): Promise<Member> {
  const connection = connect(setup);
  const options = { connection, concurrency: setup.load.concurrency };
  const workers = setup.queues.map((queue) => new Worker(queue, ({ data }) => run(data), options));
  for (const worker of workers) worker.on("error", console.error);
  await Promise.all(workers.map((worker) => worker.waitUntilReady()));
  return { close: () => closeAll(workers, connection) };
}

/** Opens each queue, and its events only if results are awaited. */
export async function openProducer(setup: Setup): Promise<Producer> {
  const connection = connect(setup);
  const queues = new Map(setup.queues.map((name) => [name, new Queue(name, { connection })]));
  const awaited = setup.load.name === "awaited" ? setup.queues : [];
  const events = new Map(awaited.map((name) => [name, new QueueEvents(name, { connection })]));
  await Promise.all([...events.values()].map((each) => each.waitUntilReady()));
  return {
    send: async (job, queue) => {
      const added = await queues.get(queue)?.add("task", job);
      const queueEvents = events.get(queue);
      if (queueEvents) await added?.waitUntilFinished(queueEvents, WAIT_MS_MAX);
    },
    close: () => closeAll([...events.values(), ...queues.values()], connection),
  };
}

function connect({ connection }: Setup): InstanceType<Redis> {
  return new ioredis.Redis({ ...connection, maxRetriesPerRequest: null });
}

/** Closes the users of a connection, and then that. */
export async function closeAll(
  users: readonly Member[],
  connection: InstanceType<Redis>,
): Promise<void> {
  await Promise.all(users.map((user) => user.close()));
  connection.disconnect();
}
