import type { Handler, Member } from "../../cluster/protocol.ts";
import type { Graphile } from "../../peers/contenders/graphile.ts";
import { importPeer } from "../../peers/packages/import-peer.ts";
import { type Producer, type Setup, SLOTS } from "../protocol.ts";

const graphile = (await importPeer("graphile-worker")) as Graphile;
const logger = new graphile.Logger(() => () => {});

/** Starts a runner with its defaults. */
export async function startWorker({ url }: Setup, run: Handler): Promise<Member> {
  const runner = await graphile.run({
    connectionString: url,
    logger,
    noHandleSignals: true,
    concurrency: SLOTS,
    taskList: { task: run },
  });
  return { close: () => runner.stop() };
}

/** Opens a pool that only adds jobs. Those of a named queue run in series. */
export async function openProducer({ url, purpose }: Setup): Promise<Producer> {
  const utils = await graphile.makeWorkerUtils({ connectionString: url, logger });
  const spec = purpose === "keyed" ? { queueName: "key" } : {};
  return { send: (job) => utils.addJob("task", job, spec), close: () => utils.release() };
}
