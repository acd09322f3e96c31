import {
  type Client,
  CONCURRENCY,
  type Connection,
  type Contender,
  type Destination,
  type Job,
  likeTwin,
} from "../contender.ts";
import { nodeProgram } from "../node-program.ts";
import { importPeer, peerVersion } from "../packages/import-peer.ts";
import { missingPostgres, postgresVersion, startPostgres } from "../servers/postgres.ts";
import { missingRedis, redisVersion, startRedis } from "../servers/redis.ts";
import { type BullFlows, type BullWorkflowJob, BullWorkflows } from "./workflows/bullmq.ts";

/** What is used of BullMQ. */
export interface BullMq {
  readonly FlowProducer: new (options: object) => BullFlows;
  readonly Queue: new (name: string, options: object) => BullQueue;
  readonly Worker: new (
    name: string,
    run: (job: BullJob) => Promise<unknown>,
    options: object,
  ) => BullWorker;
  readonly QueueEvents: new (name: string, options: object) => BullEvents;
  readonly createPostgresBackend: unknown;
  withBackend(backend: unknown): BullMq;
}

/** What is used of a job. */
export interface BullJob extends BullWorkflowJob {
  updateProgress(percent: number): Promise<void>;
  waitUntilFinished(events: BullEvents, ttlMs: number): Promise<unknown>;
}

interface BullQueue {
  add(name: string, data: Job, options?: object): Promise<BullJob>;
  addBulk(jobs: readonly object[]): Promise<readonly BullJob[]>;
  clean(graceMs: number, limit: number, state: "completed"): Promise<unknown>;
  setGlobalConcurrency(count: number): Promise<unknown>;
  waitUntilReady(): Promise<unknown>;
  close(): Promise<void>;
}

interface BullWorker {
  on(event: "completed" | "error", listener: (job: BullJob) => void): void;
  waitUntilReady(): Promise<unknown>;
  close(): Promise<void>;
}

interface BullEvents {
  setMaxListeners(count: number): void;
  waitUntilReady(): Promise<unknown>;
  close(): Promise<void>;
}

/** What is used of ioredis. */
export type Redis = new (options: object) => { disconnect(): void };

const RESULT_MS_MAX = 60_000;

const BY_KEY = "limits by key are in its paid edition";

/** In 6.7.0, QueueEvents reads by ascending id, and concurrent commits may end in another order. */
const MISSED = "waitUntilFinished missed some results of concurrent jobs";

const CANNOT = {
  "limit-keys": BY_KEY,
  "limit-keys-12": BY_KEY,
  "limit-line": BY_KEY,
  steps: "it has no function steps",
};

const common = {
  fixedWindows: true as const,
  program: nodeProgram("bullmq"),
  concurrency: CONCURRENCY,
  cannot: CANNOT,
  missing: missingRedis,
  versions: async () => [
    await peerVersion("bullmq"),
    await peerVersion("ioredis"),
    await redisVersion(),
  ],
};

const CONFIGURATION =
  "Defaults; one ioredis connection for each queue, one more for each worker, as its docs say; " +
  "ended jobs are kept (removing them costs more). ";

/** BullMQ on Redis, durable and not, and on PostgreSQL. */
export const bullMqContenders: readonly Contender[] = [
  {
    ...common,
    name: "bullmq-aof",
    title: "BullMQ, Redis, AOF always",
    configuration: `${CONFIGURATION}Redis: appendonly yes, appendfsync always, save "".`,
    start: () => startRedis("always"),
  },
  {
    ...common,
    name: "bullmq-none",
    title: "BullMQ, Redis, nothing on disk",
    cannot: likeTwin("with AOF"),
    configuration: `${CONFIGURATION}Redis: appendonly no, save "". A crash loses all tasks.`,
    start: () => startRedis("none"),
  },
  {
    ...common,
    name: "bullmq-postgres",
    title: "BullMQ, PostgreSQL",
    cannot: {
      ...CANNOT,
      "slow-transactions": "it adds jobs on its own connections",
      "fan-out": "10,000 children exceeded the time limit on two busy cores",
      awaited: MISSED,
      awaiting: MISSED,
    },
    configuration:
      "createPostgresBackend with its defaults: a pool of 10 for each queue and worker (40 were " +
      "slower); ended jobs are kept. PostgreSQL: fsync and synchronous_commit on.",
    missing: missingPostgres,
    versions: async () => [
      await peerVersion("bullmq"),
      await peerVersion("pg"),
      await postgresVersion(),
    ],
    start: startPostgres,
  },
];

/** BullMQ's classes for one kind of server, and what they take as their `connection`. */
export interface Backend {
  readonly bull: BullMq;
  connect(): object | undefined;
  /** Closes what BullMQ was given, which it leaves open. */
  disconnect(): void | Promise<void>;
}

async function backendOf(connection: Connection): Promise<Backend> {
  const bull = (await importPeer("bullmq")) as BullMq;
  if (connection.url !== undefined) {
    return {
      bull: bull.withBackend(bull.createPostgresBackend),
      connect: () => ({ connectionString: connection.url, migrate: true }),
      disconnect: () => {},
    };
  }
  const { Redis } = (await importPeer("ioredis")) as { readonly Redis: Redis };
  const connections: InstanceType<Redis>[] = [];
  return {
    bull,
    connect: () => {
      // Asked for by workers; harmless for the others.
      const connected = new Redis({ ...connection, maxRetriesPerRequest: null });
      connections.push(connected);
      return connected;
    },
    disconnect: () => {
      for (const connected of connections) connected.disconnect();
    },
  };
}

/** The client of `program.ts`. */
export async function open(connection: Connection): Promise<Client> {
  return clientOf(await backendOf(connection));
}

/** A client that reads a queue's events only once it awaits a result there. */
export function clientOf({ bull, connect, disconnect }: Backend): Client {
  const { Queue, Worker, QueueEvents, FlowProducer } = bull;
  const queues = new Map<string, BullQueue>();
  const events = new Map<string, Promise<BullEvents>>();
  const queueOf = (name: string) => {
    const queue = queues.get(name) ?? new Queue(name, { connection: connect() });
    queues.set(name, queue);
    return queue;
  };
  const eventsOf = (name: string) => {
    const known = events.get(name) ?? openEvents(name);
    events.set(name, known);
    return known;
  };
  const openEvents = async (name: string) => {
    const opened = new QueueEvents(name, { connection: connect() });
    opened.setMaxListeners(0);
    await opened.waitUntilReady();
    return opened;
  };
  let workflows: BullWorkflows | undefined;
  const workflowsOf = () => {
    workflows ??= new BullWorkflows(new FlowProducer({ connection: connect() }));
    return workflows;
  };
  return {
    // Connects, and on PostgreSQL creates the tables, before anything is timed.
    prepare: (queue) => queueOf(queue).waitUntilReady(),
    removeEnded: (queue) => queueOf(queue).clean(0, 0, "completed"),
    begin: (workflow, job, count) => workflowsOf().begin(workflow, job, count),
    enqueue: (job, to) => queueOf(to.queue).add("task", job, optionsOf(to)),
    enqueueMany: (jobs, to) =>
      queueOf(to.queue).addBulk(jobs.map((data) => ({ name: "task", data, opts: optionsOf(to) }))),
    call: async (job, to) => {
      const waiter = await eventsOf(to.queue);
      const added = await queueOf(to.queue).add("task", job, optionsOf(to));
      return added.waitUntilFinished(waiter, RESULT_MS_MAX);
    },
    work: async ({ queue, concurrency, limit, run, finished }) => {
      const work = async (job: BullJob) => {
        await run(job.data, (percent) => job.updateProgress(percent));
        return job.name === "task" ? undefined : workflowsOf().resultOf(job);
      };
      if (limit?.kind === "running") await queueOf(queue).setGlobalConcurrency(limit.count);
      const limiter = limit?.kind === "starts" && { max: limit.count, duration: 1_000 };
      const options = { connection: connect(), concurrency, ...(limiter && { limiter }) };
      const worker = new Worker(queue, work, options);
      worker.on("completed", ({ name }) => {
        if (name === "task" || name === "last") finished(1);
      });
      worker.on("error", () => {});
      await worker.waitUntilReady();
      return () => worker.close();
    },
    async [Symbol.asyncDispose]() {
      await workflows?.close();
      for (const opened of events.values()) await (await opened).close();
      for (const queue of queues.values()) await queue.close();
      await disconnect();
    },
  };
}

function optionsOf({ dueAt }: Destination): object {
  if (dueAt === undefined) return {};
  // A delay counts from the job's timestamp.
  const timestamp = Date.now();
  return { timestamp, delay: dueAt - timestamp };
}
