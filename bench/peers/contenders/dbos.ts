import {
  type Client,
  CONCURRENCY,
  type Connection,
  type Contender,
  type Job,
  WORKFLOWS,
  type Work,
} from "../contender.ts";
import { nodeProgram } from "../node-program.ts";
import { importPeer, peerVersion } from "../packages/import-peer.ts";
import { missingPostgres, postgresVersion, startPostgres } from "../servers/postgres.ts";
import { openDataSource } from "./dbos-data-source.ts";
import { ONLY_STEPS, type RunStep, runSteps } from "./workflows/steps.ts";

/** What is used of DBOS. */
export interface DbosModule {
  readonly DBOS: Dbos;
  readonly DBOSClient: { create(options: object): Promise<DbosClient> };
}

interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  shutdown(options: object): Promise<void>;
  registerQueue(name: string, options: object): Promise<unknown>;
  registerWorkflow<Run extends (steps: number, job: Job) => Promise<unknown>>(
    run: Run,
    options: object,
  ): Run;
  runStep<Result>(run: () => Promise<Result>, options: object): Promise<Result>;
}

interface DbosClient {
  enqueue(
    options: object,
    steps: number,
    job: Job,
  ): Promise<{ getResult(options: object): Promise<unknown> }>;
  destroy(): Promise<void>;
}

const PACKAGE = "@dbos-inc/dbos-sdk";
const NAME = "bench";
/** With its default of a second, 100 at once would be at most 100 workflows a second. */
const POLL_MS = 10;
const STOP_MS_MAX = 30_000;

/** DBOS Transact. It has workflows only, so a task of the warm-up is a workflow of one step. */
export const dbos: Contender = {
  name: "dbos",
  title: "DBOS, PostgreSQL",
  configuration:
    `DBOSClient.enqueue, and a queue with a workerConcurrency of ${CONCURRENCY}. The queue and ` +
    `getResult poll every ${POLL_MS} ms instead of every second; its default pool of 10 connections. ` +
    "PostgreSQL: fsync and synchronous_commit on.",
  program: nodeProgram("dbos"),
  concurrency: CONCURRENCY,
  cannot: ONLY_STEPS,
  missing: missingPostgres,
  versions: async () => [await peerVersion(PACKAGE), await postgresVersion()],
  start: startPostgres,
};

/** The client of `program.ts`. */
export async function open({ url }: Connection): Promise<Client> {
  const { DBOS, DBOSClient } = (await importPeer(PACKAGE)) as DbosModule;
  const database = { systemDatabaseUrl: String(url) };
  const client = await DBOSClient.create({ ...database, applicationName: NAME });
  const source = await openDataSource(String(url));
  const launch = (listenQueues: readonly string[]) => {
    const app = { name: NAME, applicationVersion: NAME, logLevel: "error" };
    // Processes with the same id would share one workerConcurrency.
    DBOS.setConfig({ ...database, ...app, listenQueues, executorID: String(process.pid) });
    return DBOS.launch();
  };
  const stop = () => DBOS.shutdown({ deregister: true, workflowCompletionTimeoutMS: STOP_MS_MAX });
  const enqueue = (queueName: string, steps: number, job: Job, workflowName = NAME) =>
    client.enqueue({ queueName, workflowName }, steps, job);
  return {
    // A launch creates the tables.
    prepare: async (queue) => {
      await launch([]);
      await source.createTables();
      const options = { workerConcurrency: CONCURRENCY, minPollingIntervalMs: POLL_MS };
      await DBOS.registerQueue(queue, options);
      await stop();
    },
    enqueue: (job, { queue }) => enqueue(queue, 1, job),
    enqueueMany: (jobs, { queue }) => Promise.all(jobs.map((job) => enqueue(queue, 1, job))),
    begin: ({ shape, parts }, job, count) => {
      const name = shape === "transactions" ? shape : NAME;
      return Promise.all(Array.from({ length: count }, () => enqueue(WORKFLOWS, parts, job, name)));
    },
    callSteps: async (steps, job) =>
      (await enqueue(WORKFLOWS, steps, job)).getResult({ pollingIntervalMs: POLL_MS }),
    work: async (work) => {
      const plain: RunStep = (name, step) => DBOS.runStep(step, { name });
      DBOS.registerWorkflow(workflowOf(plain, work), { name: NAME });
      DBOS.registerWorkflow(workflowOf(source.register(), work), { name: "transactions" });
      await launch([work.queue]);
      return stop;
    },
    [Symbol.asyncDispose]: () => client.destroy().then(source.close),
  };
}

/** DBOS has no event for the end of a workflow, so it counts as ended before its last commit. */
function workflowOf(runStep: RunStep, { run, finished }: Work) {
  const handle = (job: Job) => run(job, () => {});
  return async (steps: number, job: Job) => {
    const result = await runSteps(steps, job, handle, runStep);
    finished(1);
    return result;
  };
}
