import { POLL_SECONDS_MIN, startBoss } from "../../cluster/clients/pg-boss.ts";
import type { Handler, Member } from "../../cluster/protocol.ts";
import { type Producer, type Purpose, type Setup, SLOTS, type WorkerSetup } from "../protocol.ts";

const BATCHES = { batchSize: SLOTS, burstWhenBatchFull: true };
const POLLS = {
  pollingIntervalSeconds: POLL_SECONDS_MIN,
  notifyPollingIntervalSeconds: POLL_SECONDS_MIN,
};
const WORK_OPTIONS: Readonly<Record<Purpose, object>> = {
  latency: { ...BATCHES, ...POLLS },
  // A batch would wait for its slowest job.
  backlog: { localConcurrency: SLOTS, ...POLLS },
  keyed: POLLS,
  traffic: BATCHES,
};

/** Starts an instance that listens. Each purpose has its own queue. */
export async function startWorker(
  { url, purpose, installs }: WorkerSetup,
  run: Handler,
): Promise<Member> {
  const boss = await startBoss({ connectionString: url, useListenNotify: true });
  const policy = purpose === "keyed" ? "singleton" : "standard";
  if (installs) await boss.createQueue(purpose, { notify: true, policy });
  await boss.work(purpose, WORK_OPTIONS[purpose], async (jobs) => {
    await Promise.all(jobs.map(({ data }) => run(data)));
  });
  return { close: () => boss.stop({}) };
}

/** Starts an instance that only sends. */
export async function openProducer({ url, purpose }: Setup): Promise<Producer> {
  const boss = await startBoss({
    connectionString: url,
    supervise: false,
    schedule: false,
    migrate: false,
  });
  return { send: (job) => boss.send(purpose, job, {}), close: () => boss.stop({}) };
}
