import { randomUUID } from "node:crypto";
import type { PgBoss } from "../../peers/contenders/pg-boss.ts";
import { importPeer } from "../../peers/packages/import-peer.ts";
import type { Filling, Operations } from "../protocol.ts";
import {
  type Add,
  CHUNK,
  DELAY_MS,
  type Fate,
  fillShop,
  inChunks,
  inputOf,
  isEnd,
  QUEUES,
  times,
} from "../shop.ts";

interface Found {
  readonly id: string;
  readonly completedOn: Date;
}

/** What is used of an instance. */
interface Boss extends PgBoss {
  fetch(name: string, options: object): Promise<readonly Found[]>;
  findJobs(name: string, options: object): Promise<readonly Found[]>;
  complete(name: string, ids: readonly string[]): Promise<unknown>;
  fail(name: string, ids: readonly string[], error: Error): Promise<unknown>;
  cancel(name: string, ids: readonly string[]): Promise<{ readonly affected: number }>;
}

const idsOf = (jobs: readonly { readonly id: string }[]) => jobs.map(({ id }) => id);

/** Fills pg-boss with the work of the shop. A job's name is its queue, so no queue mixes names. */
export async function fill({ connection, size }: Filling): Promise<Operations> {
  const peer = (await importPeer("pg-boss")) as { PgBoss: new (options: object) => Boss };
  const boss = new peer.PgBoss({
    connectionString: connection.url,
    supervise: false,
    schedule: false,
  });
  await boss.start();
  for (const name of Object.keys(QUEUES)) await boss.createQueue(name, { retryLimit: 0 });
  const add: Add = async (names, fate) => {
    // Two jobs stand for a workflow and its child.
    const children = names.filter((name) => name === "order.place").map(() => "card.charge");
    await inChunks(children, (chunk) => addChunk(boss, chunk, fate));
    return inChunks(names, (chunk) => addChunk(boss, chunk, fate));
  };
  const { rare, newest, since, failures } = await fillShop(size, add);

  const find = (name: string, options: object) => boss.findJobs(name, { ...options, limit: 100 });
  return {
    rare: { expect: () => rare, call: async () => idsOf(await find("audit.export", {})) },
    newest: {
      expect: () => newest,
      call: async () => idsOf(await find("mail.send", { orderBy: { createdOn: "desc" } })),
    },
    failures: {
      expect: () => failures,
      call: async () => {
        const options = { where: { state: "failed" }, orderBy: { completedOn: "desc" } };
        const jobs = await find("mail.send", options);
        return idsOf(jobs.filter(({ completedOn }) => completedOn >= since));
      },
    },
    cancel: {
      expect: async () => (await add(times(5, "cache.warm"), "pending")).length,
      call: async () => {
        const ids = idsOf(await find("cache.warm", { queued: true }));
        return (await boss.cancel("cache.warm", ids)).affected;
      },
    },
  };
}

async function addChunk(boss: Boss, names: readonly string[], fate: Fate): Promise<string[]> {
  const start = fate === "delayed" && { startAfter: new Date(Date.now() + DELAY_MS) };
  const jobs = names.map((name) => ({ name, id: randomUUID(), data: inputOf(fate), ...start }));
  for (const [name, own] of Map.groupBy(jobs, (job) => job.name)) {
    await boss.insert(name, own);
    if (!isEnd(fate)) continue;
    const ids = idsOf(await boss.fetch(name, { batchSize: CHUNK }));
    if (fate === "succeeded") await boss.complete(name, ids);
    else await boss.fail(name, ids, new Error("It was refused."));
  }
  return idsOf(jobs);
}
