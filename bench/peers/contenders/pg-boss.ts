import {
  type Client,
  CONCURRENCY,
  type Connection,
  type Contender,
  type Destination,
  type Job,
} from "../contender.ts";
import { nodeProgram } from "../node-program.ts";
import { importPeer, peerVersion } from "../packages/import-peer.ts";
import { missingPostgres, postgresVersion, startPostgres } from "../servers/postgres.ts";
import { Transactions } from "./transactions.ts";

/** What is used of pg-boss. */
export interface PgBossModule {
  readonly PgBoss: new (options: object) => PgBoss;
}

/** What is used of an instance. */
export interface PgBoss {
  on(event: "error", listener: (error: unknown) => void): void;
  start(): Promise<unknown>;
  stop(options: object): Promise<void>;
  createQueue(name: string, options: object): Promise<void>;
  send(name: string, data: Job, options: object): Promise<unknown>;
  insert(name: string, jobs: readonly object[]): Promise<unknown>;
  work(
    name: string,
    options: object,
    handler: (jobs: readonly { readonly data: Job }[]) => Promise<void>,
  ): Promise<string>;
  deleteStoredJobs(name: string): Promise<unknown>;
  offWork(name: string): Promise<void>;
}

/** The largest batch that one of its workers fetches at once. */
const BATCH_MAX = 100;
const POLL_SECONDS = 0.5;

/** pg-boss, in batches. */
export const pgBoss: Contender = {
  name: "pg-boss",
  title: "pg-boss",
  configuration:
    "work() with batchSize of the concurrency (at most 100, then localConcurrency), " +
    "burstWhenBatchFull, LISTEN/NOTIFY on, polling every 0.5 s, the shortest it allows. " +
    "A batch is complete when its slowest task is; with 1 at once, the tasks of a batch of 100 run " +
    "one after the other. Producers do not listen, supervise or schedule.",
  program: nodeProgram("pg-boss"),
  concurrency: CONCURRENCY,
  cannot: {
    progress: "it has no progress",
    awaited: "it cannot wait for a result",
    awaiting: "it cannot wait for a result",
  },
  missing: missingPostgres,
  versions: async () => [await peerVersion("pg-boss"), await postgresVersion()],
  start: startPostgres,
};

/** pg-boss as it comes. Commits that notify wait for each other, so this one enqueues faster. */
export const pgBossPolling: Contender = {
  ...pgBoss,
  name: "pg-boss-polling",
  title: "pg-boss, without NOTIFY",
  configuration: "LISTEN/NOTIFY off, which is its default; a task then waits for the next poll.",
  start: async () => {
    const servers = await startPostgres();
    return { ...servers, connection: { ...servers.connection, notify: false } };
  },
};

/** The client of `program.ts`. */
export async function open({ url, notify = true }: Connection): Promise<Client> {
  const { PgBoss } = (await importPeer("pg-boss")) as PgBossModule;
  const start = async (options: object) => {
    const started = new PgBoss({ connectionString: String(url), ...options });
    started.on("error", () => {});
    await started.start();
    return started;
  };
  // Only workers listen and do the maintenance.
  const boss = await start({ supervise: false, schedule: false });
  const transactions = new Transactions(String(url));
  return {
    enqueueInTransaction: (job, to) =>
      transactions.around((tx) => {
        const db = { executeSql: (text: string, values: unknown[]) => tx.query(text, values) };
        return boss.send(to.queue, job, { db });
      }),
    prepare: (queue) => boss.createQueue(queue, { notify }),
    removeEnded: (queue) => boss.deleteStoredJobs(queue),
    enqueue: (job, to) => boss.send(to.queue, job, startOf(to)),
    enqueueMany: (jobs, to) =>
      boss.insert(
        to.queue,
        jobs.map((data) => ({ data, ...startOf(to) })),
      ),
    work: async ({ queue, concurrency, run, finished }) => {
      // Without batches it would wait for the next poll after each task.
      const oneByOne = concurrency === 1;
      const batchSize = oneByOne ? BATCH_MAX : Math.min(concurrency, BATCH_MAX);
      const options = {
        batchSize,
        localConcurrency: Math.ceil(concurrency / batchSize),
        burstWhenBatchFull: true,
        pollingIntervalSeconds: POLL_SECONDS,
        notifyPollingIntervalSeconds: POLL_SECONDS,
      };
      const working = await start({ useListenNotify: notify });
      await working.work(queue, options, async (jobs) => {
        if (oneByOne) for (const { data } of jobs) await run(data, () => {});
        else await Promise.all(jobs.map(({ data }) => run(data, () => {})));
        finished(jobs.length);
      });
      return () => working.offWork(queue).then(() => working.stop({ graceful: false }));
    },
    [Symbol.asyncDispose]: () => transactions.close().then(() => boss.stop({ graceful: false })),
  };
}

function startOf({ dueAt }: Destination): object {
  return dueAt === undefined ? {} : { startAfter: new Date(dueAt) };
}
