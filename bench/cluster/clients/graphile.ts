import type { Graphile } from "../../peers/contenders/graphile.ts";
import { importPeer } from "../../peers/packages/import-peer.ts";
import type { Handler, Member, Producer, Setup } from "../protocol.ts";

const graphile = (await importPeer("graphile-worker")) as Graphile;
const logger = new graphile.Logger(() => () => {});

/** Starts a runner with a task name for each queue; its named queues would run jobs in series. */
export async function startWorker(
  { connection, load, queues }: Setup,
  run: Handler,
): Promise<Member> {
  const runner = await graphile.run({
    connectionString: connection.url,
    logger,
    noHandleSignals: true,
    concurrency: load.concurrency,
    taskList: Object.fromEntries(queues.map((queue) => [queue, run])),
  });
  return { close: () => runner.stop() };
}

/** Opens a pool that only adds jobs. */
export async function openProducer({ connection }: Setup): Promise<Producer> {
  const utils = await graphile.makeWorkerUtils({ connectionString: connection.url, logger });
  return { send: (job, queue) => utils.addJob(queue, job, {}), close: () => utils.release() };
}
