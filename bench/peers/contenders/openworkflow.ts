import { setTimeout as sleep } from "node:timers/promises";
import type { Client, Connection, Contender, Job } from "../contender.ts";
import { nodeProgram } from "../node-program.ts";
import { importPeer, peerVersion } from "../packages/import-peer.ts";
import { missingPostgres, postgresVersion, startPostgres } from "../servers/postgres.ts";
import { ONLY_STEPS, runSteps } from "./workflows/steps.ts";

/** What is used of OpenWorkflow. */
interface OpenWorkflowModule {
  readonly OpenWorkflow: new (options: { readonly backend: Backend }) => OpenWorkflow;
}

interface PostgresModule {
  readonly BackendPostgres: { connect(url: string, options: object): Promise<Backend> };
}

interface Backend {
  getWorkflowRun(params: object): Promise<{ readonly status: string } | null>;
  stop(): Promise<void>;
}

interface OpenWorkflow {
  runWorkflow(spec: object, input: Input): Promise<{ readonly workflowRun: { id: string } }>;
  implementWorkflow(spec: object, run: (context: Context) => Promise<Job>): void;
  newWorker(options: object): Worker;
}

interface Worker {
  tick(): Promise<number>;
  stop(): Promise<void>;
}

interface Input {
  readonly steps: number;
  readonly job: Job;
}

interface Context {
  readonly input: Input;
  readonly step: { run(options: object, run: () => Promise<Job>): Promise<Job> };
}

const PACKAGE = "openworkflow";
const SPEC = { name: "bench" };
/** As its manual advises. Each poll sends a statement for each free slot, so 100 is slower. */
const CONCURRENCY = 10;
/** As for DBOS. It has no option for this, and its own pauses are up to a second. */
const POLL_MS = 10;

/** OpenWorkflow. It has workflows only, so a task of the warm-up is a workflow of one step. */
export const openWorkflow: Contender = {
  name: "openworkflow",
  title: "OpenWorkflow, PostgreSQL",
  configuration:
    `runWorkflow, and workers with a concurrency of ${CONCURRENCY}, as its manual advises. Workers ` +
    `and results are polled every ${POLL_MS} ms instead of up to a second; its default pool of 10 ` +
    "connections. PostgreSQL: fsync and synchronous_commit on.",
  program: nodeProgram("openworkflow"),
  concurrency: CONCURRENCY,
  cannot: ONLY_STEPS,
  missing: missingPostgres,
  versions: async () => [
    await peerVersion(PACKAGE),
    await peerVersion("postgres"),
    await postgresVersion(),
  ],
  start: startPostgres,
};

/** The client of `program.ts`. It ignores queues: each scenario has one, on its own server. */
export async function open({ url }: Connection): Promise<Client> {
  const { OpenWorkflow } = (await importPeer(PACKAGE)) as OpenWorkflowModule;
  const { BackendPostgres } = (await importPeer(`${PACKAGE}/postgres`)) as PostgresModule;
  const connect = (runMigrations: boolean) =>
    BackendPostgres.connect(String(url), { runMigrations });
  const backend = await connect(false);
  const client = new OpenWorkflow({ backend });
  const enqueue = (steps: number, job: Job) => client.runWorkflow(SPEC, { steps, job });
  return {
    // Only one process may create the tables.
    prepare: async () => (await connect(true)).stop(),
    enqueue: (job) => enqueue(1, job),
    enqueueMany: (jobs) => Promise.all(jobs.map((job) => enqueue(1, job))),
    begin: ({ parts }, job, count) =>
      Promise.all(Array.from({ length: count }, () => enqueue(parts, job))),
    callSteps: async (steps, job) => completed(backend, (await enqueue(steps, job)).workflowRun.id),
    work: async ({ concurrency, run, finished }) => {
      const working = new OpenWorkflow({ backend });
      const handle = (job: Job) => run(job, () => {});
      working.implementWorkflow(SPEC, async ({ input: { steps, job }, step }) => {
        const result = await runSteps(steps, job, handle, (name, call) => step.run({ name }, call));
        // There is no event for the end of a workflow, so it counts before its last commit.
        finished(1);
        return result;
      });
      return poll(working.newWorker({ concurrency }));
    },
    [Symbol.asyncDispose]: () => backend.stop(),
  };
}

/** Does what `worker.start()` does, with a shorter pause. Returns what stops it. */
function poll(worker: Worker): () => Promise<void> {
  let stopped = false;
  const polling = (async () => {
    while (!stopped) if ((await worker.tick()) === 0) await sleep(POLL_MS);
  })();
  return async () => {
    stopped = true;
    await polling;
    await worker.stop();
  };
}

/** Does what `handle.result()` does, with a shorter pause. */
async function completed(backend: Backend, workflowRunId: string): Promise<void> {
  for (;;) {
    const status = (await backend.getWorkflowRun({ workflowRunId }))?.status;
    if (status === "completed") return;
    if (status !== "pending" && status !== "running") throw new Error(`A workflow is ${status}.`);
    await sleep(POLL_MS);
  }
}
