import type { Handler, Member } from "../../cluster/protocol.ts";
import type { Job } from "../../peers/contender.ts";
import type { DbosModule } from "../../peers/contenders/dbos.ts";
import { importPeer } from "../../peers/packages/import-peer.ts";
import { PARTS, type Producer, type Setup, SLOTS, type WorkerSetup } from "../protocol.ts";

const NAME = "bench";
const POLL_MS = 10;
const STOP_MS_MAX = 30_000;

const { DBOS, DBOSClient } = (await importPeer("@dbos-inc/dbos-sdk")) as DbosModule;

/** Launches DBOS, of which a process has only one. A task is a workflow without steps. */
export async function startWorker(
  { url, purpose, installs }: WorkerSetup,
  run: Handler,
): Promise<Member> {
  const task = DBOS.registerWorkflow((_parts: number, job: Job) => run(job), { name: "task" });
  const repeating = (runPart: Handler) => async (parts: number, job: Job) => {
    for (let part = 0; part < parts; part += 1) await runPart(job);
  };
  const step: Handler = (job) => DBOS.runStep(() => run(job), { name: "part" });
  const child: Handler = (job) => task(0, job);
  DBOS.registerWorkflow(repeating(step), { name: "steps" });
  DBOS.registerWorkflow(repeating(child), { name: "children" });
  DBOS.setConfig({
    systemDatabaseUrl: url,
    name: NAME,
    applicationVersion: NAME,
    logLevel: "error",
    runAdminServer: false,
    listenQueues: [purpose],
    // Processes with the same id would share one workerConcurrency.
    executorID: String(process.pid),
  });
  await DBOS.launch();
  const limit = purpose === "keyed" ? { globalConcurrency: 1 } : { workerConcurrency: SLOTS };
  const polls = purpose === "traffic" ? {} : { minPollingIntervalMs: POLL_MS };
  if (installs) await DBOS.registerQueue(purpose, { ...limit, ...polls });
  return {
    close: () => DBOS.shutdown({ deregister: true, workflowCompletionTimeoutMS: STOP_MS_MAX }),
  };
}

/** Opens a client. Each purpose has its own queue. */
export async function openProducer({ url, purpose }: Setup): Promise<Producer> {
  const client = await DBOSClient.create({ systemDatabaseUrl: url, applicationName: NAME });
  return {
    send: async (job, shape, awaited) => {
      const handle = await client.enqueue({ queueName: purpose, workflowName: shape }, PARTS, job);
      if (awaited) await handle.getResult({ pollingIntervalMs: POLL_MS });
    },
    close: () => client.destroy(),
  };
}
