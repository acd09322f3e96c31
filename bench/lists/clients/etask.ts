import { channel } from "node:diagnostics_channel";
import { pathToFileURL } from "node:url";
import type * as Etask from "etask";
import type { Filling, Operation, Operations } from "../protocol.ts";
import {
  type Add,
  DELAY_MS,
  fillShop,
  handle,
  type Input,
  inChunks,
  inputOf,
  isEnd,
  QUEUES,
  times,
  until,
} from "../shop.ts";

type Filter = NonNullable<Parameters<Etask.App["tasks"]["list"]>[0]>;

/** Fills a store of etask with the work of the shop. */
export async function fill({ connection, size, checkout }: Filling): Promise<Operations> {
  const etask: typeof Etask = await import(pathToFileURL(`${checkout}/dist/index.js`).href);
  const { tasks, add } = defineShop(etask);
  const store = String(connection.url);
  const app = await etask.createApp({ store, tasks, logger: false, beat: false });
  const worker = app.createWorker({ queues: ["default", "mail", "media"], concurrency: 500 });
  await worker.start();
  const { rare, rareInMixed, newest, since, failures } = await fillShop(size, add);
  await worker.stop();
  // A Beat does this within minutes. Until then, etcd visits the deleted keys of a range too.
  const { revision } = await app.tasks.list({ limit: 1 });
  await app.store.upkeep?.compact(revision);

  const list = (expected: readonly string[], filter: Filter): Operation => ({
    expect: () => expected,
    call: () => first100(app, filter),
  });
  const cancel = (name: string): Operation => ({
    expect: () => add(times(5, name), "pending"),
    call: async () => (await app.tasks.cancelMany({ name })).ids,
  });
  return {
    rare: list(rare, { name: "audit.export" }),
    rareInMixed: list(rareInMixed, { name: "image.restore" }),
    newest: list(newest, { latest: true }),
    failures: list(failures, { latest: true, state: ["failed", "expired"], since }),
    cancel: cancel("cache.warm"),
    cancelInBacklog: cancel("page.preview"),
    emptyQueue: {
      expect: () => ({ waiting: 0, scheduled: 0, running: 0, failed: 0 }),
      call: async () => {
        const { waiting, scheduled, running, failed } = await app.queues.get("media");
        return { waiting, scheduled, running, failed };
      },
    },
  };
}

function defineShop({ defineTask }: typeof Etask) {
  const retention = DELAY_MS;
  const plain = new Map(
    Object.entries(QUEUES)
      .filter(([name]) => name !== "order.place" && name !== "card.charge")
      .map(([name, queue]) => [name, defineTask({ name, queue, retention, run: handle })]),
  );
  const charge = defineTask({ name: "card.charge", run: handle });
  const order = defineTask({
    name: "order.place",
    retention,
    async run(input: Input, ctx) {
      for (const step of ["validate", "reserve", "bill"]) await ctx.step(step, () => input.to);
      return await ctx.run(charge, input);
    },
  });

  let unfinished = 0;
  channel("etask:task:finished").subscribe((message) => {
    const { name, state } = message as { readonly name: string; readonly state: string };
    if (isEnd(state) && name !== charge.name) unfinished -= 1;
  });
  const add: Add = async (names, fate) => {
    if (isEnd(fate)) unfinished += names.length;
    const options = fate === "delayed" ? { in: DELAY_MS } : {};
    const enqueue = async (name: string) =>
      (await (plain.get(name) ?? order).delay(inputOf(fate), options)).id;
    const ids = await inChunks(names, (chunk) => Promise.all(chunk.map(enqueue)));
    await until(() => unfinished === 0);
    return ids;
  };
  return { tasks: [...plain.values(), charge, order], add };
}

/** A page can be short, so this follows the cursor. */
async function first100(app: Etask.App, filter: Filter): Promise<string[]> {
  const ids: string[] = [];
  let cursor: string | undefined;
  do {
    const limit = 100 - ids.length;
    const page = await app.tasks.list({ ...filter, limit, ...(cursor && { cursor }) });
    ids.push(...page.items.map(({ id }) => id));
    cursor = page.cursor;
  } while (cursor && ids.length < 100);
  return ids;
}
