import { pathToFileURL } from "node:url";
import type * as Etask from "etask";
import type * as Layer from "etask/bullmq";
import type { Redis } from "../../peers/contenders/bullmq.ts";
import { importPeer } from "../../peers/packages/import-peer.ts";
import type { Filling, Operations } from "../protocol.ts";
import {
  DELAY_MS,
  type Fate,
  handle,
  type Input,
  inChunks,
  inputOf,
  isEnd,
  JOBS_PER_TASK,
  laterMoment,
  MIX,
  times,
  until,
} from "../shop.ts";

const LAST = 20;
/** On etcd, `etask/bullmq` refuses jobs that would be kept forever. */
const REMOVAL = {
  removeOnComplete: { age: DELAY_MS / 1_000 },
  removeOnFail: { age: DELAY_MS / 1_000 },
};

/** Fills one queue through BullMQ's API: that of `etask/bullmq` for a checkout, or BullMQ's own. */
export async function fill(filling: Filling): Promise<Operations> {
  const open = filling.checkout ? openLayer : openBullMq;
  const { bull, options, defaultJobOptions = {} } = await open(filling);
  const jobs = filling.size * JOBS_PER_TASK;
  const share = (name: keyof typeof MIX) => Math.round(jobs * MIX[name]);
  const [failed, waiting, delayed] = [share("failed"), share("pending"), share("delayed")];
  const completed = jobs - failed - waiting - delayed;

  const queue = new bull.Queue<Input>("mail", { ...options, defaultJobOptions });
  const run = async ({ data }: { readonly data: Input }) => handle(data);
  const worker = new bull.Worker("mail", run, { ...options, concurrency: 500 });
  let unfinished = 0;
  const ended = () => {
    unfinished -= 1;
  };
  worker.on("completed", ended).on("failed", ended);
  const add = async (count: number, fate: Fate) => {
    if (isEnd(fate)) unfinished += count;
    const opts = fate === "delayed" ? { delay: DELAY_MS } : {};
    const ids = await inChunks(times(count, "send"), async (names) =>
      idsOf(await queue.addBulk(names.map((name) => ({ name, data: inputOf(fate), opts })))),
    );
    await until(() => unfinished === 0);
    return ids;
  };
  await add(failed, "failed");
  await add(completed - LAST, "succeeded");
  await laterMoment();
  const last = await add(LAST, "succeeded");
  await worker.close();
  await add(waiting, "pending");
  await add(delayed, "delayed");

  return {
    jobCounts: {
      expect: () => ({ waiting, delayed, completed, failed }),
      call: () => queue.getJobCounts("waiting", "delayed", "completed", "failed"),
    },
    completedJobs: {
      expect: () => last,
      call: async () => idsOf(await queue.getJobs(["completed"], 0, LAST - 1)),
    },
  };
}

function idsOf(jobs: readonly { readonly id?: string | undefined }[]): string[] {
  return jobs.map(({ id }) => String(id));
}

interface Api {
  readonly bull: typeof Layer;
  readonly options: object;
  readonly defaultJobOptions?: object;
}

async function openLayer({ connection, checkout }: Filling): Promise<Api> {
  const load = (path: string) => import(pathToFileURL(`${checkout}/dist/${path}`).href);
  const { createApp }: typeof Etask = await load("index.js");
  const store = String(connection.url);
  const app = await createApp({ store, logger: false, beat: false });
  const defaultJobOptions = store.startsWith("etcd:") ? REMOVAL : {};
  return { bull: await load("bullmq/index.js"), options: { app }, defaultJobOptions };
}

async function openBullMq({ connection }: Filling): Promise<Api> {
  const { Redis } = (await importPeer("ioredis")) as { readonly Redis: Redis };
  const options = { connection: new Redis({ ...connection, maxRetriesPerRequest: null }) };
  return { bull: (await importPeer("bullmq")) as typeof Layer, options };
}
