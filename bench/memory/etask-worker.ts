/** The worker program of etask in bench/memory.ts. */
import { channel } from "node:diagnostics_channel";
import { createApp, defineTask } from "etask";
import { WORKFLOWS } from "../peers/contender.ts";
import { defineWorkflows } from "../peers/contenders/workflows/etask.ts";
import { SLOTS, serveWorker } from "./protocol.ts";

await serveWorker(async ({ connection }, ended) => {
  channel("etask:task:finished").subscribe((message) => {
    const { id, state } = message as { readonly id: string; readonly state: string };
    // The id of a child is below that of its workflow.
    if (state === "succeeded" && !id.includes("/")) ended();
  });
  const empty = defineTask({ name: "bench.peer", run: () => {} });
  const tasks = [empty, ...defineWorkflows(() => {}).tasks];
  const app = await createApp({ store: String(connection.url), tasks });
  await app.createWorker({ queues: [WORKFLOWS], concurrency: SLOTS }).start();
});
