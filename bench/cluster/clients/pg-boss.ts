import type { PgBossModule } from "../../peers/contenders/pg-boss.ts";
import { importPeer } from "../../peers/packages/import-peer.ts";
import type { Load } from "../loads.ts";
import type { Handler, Member, Producer, Setup } from "../protocol.ts";

/** The shortest interval that pg-boss allows. */
export const POLL_SECONDS_MIN = 0.5;

const { PgBoss } = (await importPeer("pg-boss")) as PgBossModule;

/** Starts an instance that works on every queue. */
export async function startWorker(
  { connection, load, queues }: Setup,
  run: Handler,
): Promise<Member> {
  const { url, notify } = connection;
  const boss = await startBoss({ connectionString: url, useListenNotify: notify });
  for (const queue of queues) {
    await boss.createQueue(queue, { notify });
    await boss.work(queue, workOptionsOf(load), async (jobs) => {
      await Promise.all(jobs.map(({ data }) => run(data)));
    });
  }
  return { close: () => boss.stop({ graceful: false }) };
}

/** Starts an instance that leaves all maintenance to the workers. */
export async function openProducer({ connection, load }: Setup): Promise<Producer> {
  const boss = await startBoss({
    connectionString: connection.url,
    supervise: false,
    schedule: false,
  });
  return {
    send: (job, queue) =>
      boss.send(queue, job, load.runningMax ? { group: { id: job.customer } } : {}),
    close: () => boss.stop({ graceful: false }),
  };
}

/** Starts an instance that prints its errors. */
export async function startBoss(options: object) {
  const boss = new PgBoss(options);
  boss.on("error", console.error);
  await boss.start();
  return boss;
}

function workOptionsOf({ concurrency, durationsMs, runningMax }: Load): object {
  const limit = runningMax ? { groupConcurrency: runningMax } : {};
  if (durationsMs.length === 1)
    return { ...limit, batchSize: concurrency, burstWhenBatchFull: true };
  // A batch would wait for its slowest job. A single slot may wait for the next poll instead.
  return {
    ...limit,
    localConcurrency: concurrency,
    pollingIntervalSeconds: POLL_SECONDS_MIN,
    notifyPollingIntervalSeconds: POLL_SECONDS_MIN,
  };
}
