/**
 * Customers share one queue. Each task has its customer's tag, and a customer has at most two tasks
 * in progress. Tags and the keys of limits are not encrypted, so they hold an id, never an address.
 */
import { createApp, defineSignal, defineTask } from "etask";
import { encrypt } from "etask/codec";

type Upload = { tenant: string; file: string };

export const reviewed = defineSignal("reviewed");

export const ingest = defineTask({
  name: "ingest",
  async run({ file }: Upload, ctx) {
    await ctx.step("store", () => file, { undo: () => console.log(`deleted ${file}`) });
    ctx.progress(44);
    await ctx.waitFor(reviewed);
    return `indexed ${file}`;
  },
  tags: ({ tenant }: Upload) => [`tenant:${tenant}`],
  limit: { key: ({ tenant }: Upload) => tenant, unfinished: 2 },
});

export const openApp = () =>
  createApp({
    tasks: [ingest],
    codec: encrypt({ keys: [process.env.ETASK_KEY] }),
  });
