/** pg-boss's `publish`, which is like an event that starts a task, without an id. */
import type { PgBoss, PgBossModule } from "../peers/contenders/pg-boss.ts";
import { ensurePeers, importPeer } from "../peers/packages/import-peer.ts";
import { input } from "../tasks.ts";
import type { Variant } from "./variants.ts";

interface Publisher extends PgBoss {
  subscribe(event: string, queue: string): Promise<void>;
  publish(event: string, data: object): Promise<void>;
}

/** As in `peers`. */
const WORK = {
  batchSize: 100,
  burstWhenBatchFull: true,
  pollingIntervalSeconds: 0.5,
  notifyPollingIntervalSeconds: 0.5,
};

/** A plain job, and one that an event starts. */
export function pgBossVariants(): Variant[] {
  return [
    variantOf("pg-boss: a plain job", (boss) => boss.send("jobs", input, {})),
    variantOf("pg-boss: an event that starts a job", (boss) => boss.publish("happened", input)),
  ];
}

function variantOf(name: string, call: (boss: Publisher) => Promise<unknown>): Variant {
  const prepare: Variant["prepare"] = async ({ url, sizes: { calls }, stack, each }) => {
    await ensurePeers();
    const { PgBoss } = (await importPeer("pg-boss")) as PgBossModule;
    const boss = new PgBoss({ connectionString: url, useListenNotify: true }) as Publisher;
    const { promise: handled, resolve, reject } = Promise.withResolvers<void>();
    boss.on("error", reject);
    await boss.start();
    stack.defer(() => boss.stop({ graceful: true }));
    await boss.createQueue("jobs", { notify: true });
    await boss.subscribe("happened", "jobs");
    let left = calls;
    await boss.work("jobs", WORK, async (jobs) => {
      left -= jobs.length;
      if (left === 0) resolve();
    });
    return { count: calls, run: () => Promise.all([handled, each(calls, () => call(boss))]) };
  };
  return { name, needsPostgres: true, isPeer: true, prepare };
}
