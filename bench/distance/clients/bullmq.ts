import { closeAll } from "../../cluster/clients/bullmq.ts";
import { type Handler, type Member, WAIT_MS_MAX } from "../../cluster/protocol.ts";
import { type Job, WORKFLOWS } from "../../peers/contender.ts";
import type { BullJob, BullMq, Redis } from "../../peers/contenders/bullmq.ts";
import { flowOf } from "../../peers/contenders/workflows/bullmq.ts";
import { importPeer } from "../../peers/packages/import-peer.ts";
import { LINKS, type Producer, type Setup, SLOTS } from "../protocol.ts";

const { FlowProducer, Queue, QueueEvents, Worker } = (await importPeer("bullmq")) as BullMq;
const ioredis = (await importPeer("ioredis")) as { readonly Redis: Redis };

/** Starts a worker. A link of a chain reads the result of the one before it. */
export async function startWorker(setup: Setup, run: Handler): Promise<Member> {
  const connection = connect(setup);
  const handle = async (job: BullJob) => {
    if (job.data.parts !== undefined) await job.getChildrenValues();
    await run(job.data);
  };
  const worker = new Worker(queueOf(setup), handle, { connection, concurrency: SLOTS });
  worker.on("error", console.error);
  await worker.waitUntilReady();
  return { close: () => closeAll([worker], connection) };
}

/** Opens the queue; its events and flows only when they are first needed. */
export async function openProducer(setup: Setup): Promise<Producer> {
  const connection = connect(setup);
  const queue = new Queue(queueOf(setup), { connection });
  if (setup.purpose === "keyed") await queue.setGlobalConcurrency(1);
  let events: InstanceType<typeof QueueEvents> | undefined;
  let flows: InstanceType<typeof FlowProducer> | undefined;
  const addChain = async (job: Job) => {
    flows ??= new FlowProducer({ connection });
    const tree = await flows.add(flowOf({ shape: "chain", parts: LINKS }, job));
    return (tree as { readonly job: BullJob }).job;
  };
  return {
    send: async (job, shape, awaited) => {
      const add = () => (shape === "chain" ? addChain(job) : queue.add("task", job));
      if (!awaited) return add();
      events ??= new QueueEvents(queueOf(setup), { connection });
      await events.waitUntilReady();
      return (await add()).waitUntilFinished(events, WAIT_MS_MAX);
    },
    close: () =>
      closeAll(
        [events, flows, queue].filter((each) => each !== undefined),
        connection,
      ),
  };
}

function queueOf({ purpose }: Setup): string {
  return purpose === "latency" ? WORKFLOWS : purpose;
}

function connect({ url }: Setup): InstanceType<Redis> {
  const { hostname, port } = new URL(url);
  return new ioredis.Redis({ host: hostname, port: Number(port), maxRetriesPerRequest: null });
}
